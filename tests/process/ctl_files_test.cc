// Tests holdfastctl's input and output other than plain files: pipes, symbolic links, a freshly
// formatted disk, and a file for a shell to source.
#include <gmock/gmock.h>

#include <nlohmann/json.hpp>

#include "tests/client/ctl_shell.h"
#include "tests/eventually.h"
#include "tests/process/process_util.h"
#include "tests/test_cluster.h"

namespace holdfast {
namespace {

using testing::AllOf;
using testing::HasSubstr;

class CtlFilesTest : public testing::Test {
 protected:
  void SetUp() override {
    bench::LocalClusterOptions options;
    options.binary = bench::BinaryBesideOwn("holdfastd");
    options.members = 1;
    auto cluster = StartTestCluster(options);
    ASSERT_TRUE(cluster.ok()) << cluster.status();
    cluster_ = *std::move(cluster);
    shell_ = std::make_unique<test::CtlShell>(cluster_->endpoint(0));
    ASSERT_EQ(shell_->Run("ctl put k v").out, "OK\n");
  }
  // Runs `line` under `set -e`, and expects it to succeed.
  void ExpectSuccess(const std::string& line) const {
    const auto end = shell_->Run("set -e; " + line);
    EXPECT_EQ(end.exit_code, 0) << line << "\n" << end.out << end.err;
  }

  std::unique_ptr<bench::LocalCluster> cluster_;
  std::unique_ptr<test::CtlShell> shell_;
};

TEST_F(CtlFilesTest, ASnapshotIsWrittenIntoAnExistingPipeLinkOrDevice) {
  ExpectSuccess(
      "mkfifo p; cat p >copy & ctl snapshot save p; wait $!; test -p p; ctl snapshot status copy");
  ExpectSuccess(
      "mkdir far; ln -s far/real link; ctl snapshot save link; test -L link; ctl snapshot status "
      "far/real; ctl snapshot save link; test -L link; test ! -e link.part");
  ExpectSuccess("ln -s /dev/null null; ctl snapshot save null; test -L null");
  ExpectSuccess("ctl snapshot save - >copy2; ctl snapshot status copy2");
  ExpectSuccess("ctl snapshot save /dev/stdout | cat >copy3; ctl snapshot status copy3");
  const auto full = shell_->Run("ctl snapshot save full");
  EXPECT_EQ(full.exit_code, 5);
  EXPECT_THAT(full.err, HasSubstr("No space left on device"));
  EXPECT_EQ(shell_->Run("ctl snapshot save .").exit_code, 2);
}

TEST_F(CtlFilesTest, ABackupIsRestoredFromAPipeOntoAFreshDisk) {
  ExpectSuccess(
      "ctl snapshot save whole; gzip -k whole; gzip -dc whole.gz | ctl snapshot status -");
  for (const std::string command :
       {"status whole.gz", "restore --copy whole.gz --data-dir no", "status - <whole.gz",
        "restore --copy - --data-dir no <whole.gz"}) {
    const auto compressed = shell_->Run("ctl snapshot " + command);
    EXPECT_EQ(compressed.exit_code, 5) << command;
    EXPECT_THAT(compressed.err, HasSubstr("`gzip -dc FILE | holdfastctl snapshot")) << command;
  }
  ExpectSuccess(
      "mkdir -p disk/lost+found; ctl snapshot restore --copy whole --data-dir file; "
      "gzip -dc whole.gz | ctl snapshot restore --copy - --data-dir disk; "
      "diff -r file/restore disk/restore");
  // After a failed restore, another one into the same directory must work.
  EXPECT_EQ(
      shell_->Run("head -c 500 whole | ctl snapshot restore --copy - --data-dir no").exit_code, 5);
  ExpectSuccess(
      "test ! -e no; mkfifo p; cat whole >p & ctl snapshot restore --copy p --data-dir no "
      "--initial-cluster 'default = http://localhost:2380, '; diff -r file/restore no/restore");
}

TEST_F(CtlFilesTest, ASaveLeavesTheTemporaryFileOfAnotherAlone) {
  ExpectSuccess("ctl snapshot save one; cp one before; echo other >one.part");
  EXPECT_THAT(shell_->Run("exec 9<one.part; flock 9; ctl snapshot save one").err,
              HasSubstr("another process is writing one.part"));
  ExpectSuccess("cmp one before && grep other one.part && ctl snapshot save one && ! ls one.part");
}

TEST_F(CtlFilesTest, AnInterruptedRestoreCanBeRepeated) {
  ExpectSuccess(
      "ctl snapshot save whole; ctl snapshot restore --copy whole --data-dir done; "
      "mkdir -p cut/restore own/restore; cd cut/restore; touch backup-00000.part new.part; "
      "cd ../..; touch own/restore/backup-00000.db");
  EXPECT_THAT(
      shell_->Run("exec 9<cut/restore; flock 9; ctl snapshot restore --copy whole --data-dir cut")
          .err,
      HasSubstr("another restore is using cut"));
  ExpectSuccess(
      "ctl snapshot restore --copy - --data-dir cut <whole; diff -r -x '*.part' done/restore "
      "cut/restore");
  for (const std::string dir : {"done", "own"}) {
    EXPECT_THAT(shell_->Run("ctl snapshot restore --copy whole --data-dir " + dir).err,
                HasSubstr("is not empty"));
  }
}

TEST_F(CtlFilesTest, AnIncrementWithoutItsPredecessorIsReported) {
  ExpectSuccess(
      "ctl backup b; ctl put k w; ctl backup b; ctl put k x; ctl backup b; ctl backup verify b");
  ExpectSuccess("gzip b/g00001-inc-*2-*3.hfb");
  for (const std::string command : {"backup verify b", "snapshot restore --copy b --data-dir r"}) {
    const auto end = shell_->Run("ctl " + command);
    EXPECT_EQ(end.exit_code, 5) << command;
    EXPECT_THAT(end.err, AllOf(HasSubstr("3.hfb.gz: compressed or renamed"),
                               HasSubstr("4.hfb: the backup that it continues is missing")));
  }
}

TEST_F(CtlFilesTest, TheSettingsOfANewMemberAreAFileForAShell) {
  const auto end = shell_->Run(
      "ctl member add 'a\"`touch ran`$(touch ran)\\' --learner --peer-urls 'http://127.0.0.1:1, ' "
      ">d.env && . ./d.env && echo \"$HOLDFAST_NAME $HOLDFAST_INITIAL_ADVERTISE_PEER_URLS "
      "$HOLDFAST_INITIAL_CLUSTER_STATE\" && test ! -e ran && awk 'NR == 1 {print $2}' d.env && "
      "ctl member list");
  EXPECT_EQ(end.exit_code, 0) << end.out << end.err;
  const std::string expected = "a\"`touch ran`$(touch ran)\\ http://127.0.0.1:1 existing\n";
  ASSERT_TRUE(end.out.starts_with(expected)) << end.out;
  const std::string id =
      end.out.substr(expected.size(), end.out.find('\n', expected.size()) - expected.size());
  EXPECT_THAT(end.out, HasSubstr(id + ", unstarted"));
  // Like etcdctl, holdfastctl pads an id that begins with a zero with spaces.
  EXPECT_THAT(shell_->Read("d.env"),
              ::testing::ContainsRegex("^#Member +" + id + " added to cluster "));
}

}  // namespace
}  // namespace holdfast
