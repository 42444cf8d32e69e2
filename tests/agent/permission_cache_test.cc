// Tests which of the cluster's responses about a token the agent's permission cache uses (Agent
// A2), and that the permission file preserves them.
#include "agent/store/permission_cache.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>

#include "agent/store/permission_file.h"
#include "base/runtime.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

class RightsTableTest : public testing::Test {
 protected:
  static base::ClockSample At(int seconds) {
    const int64_t ns = absl::ToInt64Nanoseconds(absl::Seconds(seconds));
    return {ns, ns, ns};
  }
  static std::string NewDirectory() {
    std::string path = testing::TempDir() + "rightsXXXXXX";
    return mkdtemp(path.data());
  }
  RightsTableTest() { file_.Rewrite(table_); }
  ~RightsTableTest() override { std::filesystem::remove_all(dir_); }

  // Returns the result from a member whose data is `age` seconds old.
  static Said Answer(int now, int age, uint64_t version, bool may_read) {
    Said said = {.claim = {At(now), absl::Seconds(age), Proof::kProven}, .arrival = At(now)};
    said.rights.set_auth_enabled(true);
    said.rights.set_auth_version(version);
    said.rights.set_max_age_ms(60'000);
    said.rights.mutable_readable()->add_intervals()->set_begin(may_read ? "a" : "z");
    return said;
  }
  static Said Refusal(int now) {
    return {.refusal = server::ErrInvalidAuthToken(), .arrival = At(now)};
  }
  void Hear(const Said& said, uint64_t incarnation = 1, const std::string& digest = "ann") {
    table_.NoteReader(digest, table_.NoteStore(incarnation, said), said);
  }
  absl::StatusCode Verdict(int now, Era era = {1}) {
    const Reader* const reader = table_.Find("ann");
    if (reader == nullptr || !reader->answers.contains(era)) return absl::StatusCode::kNotFound;
    return table_.Judge(era, reader->answers.at(era), KeySpan::Of("k", ""), At(now)).code();
  }

  using enum absl::StatusCode;
  const std::string dir_ = NewDirectory();
  RightsFile file_{base::Runtime::System(), dir_};
  RightsTable table_{std::bind_front(&RightsFile::Append, &file_)};
};

TEST_F(RightsTableTest, AMemberThatIsCutOffBringsBackNoRight) {
  Hear(Answer(10, 0, 5, true));
  Hear(Answer(20, 0, 7, false));
  Hear(Answer(21, 6, 5, true));
  EXPECT_EQ(Verdict(21), kPermissionDenied);
  Hear(Refusal(30));
  Hear(Answer(31, 2, 7, true));
  EXPECT_EQ(Verdict(31), kUnauthenticated);
  Hear(Answer(40, 1, 9, true));
  EXPECT_EQ(Verdict(40), kOk);
}

TEST_F(RightsTableTest, AnotherStoreNeitherGrantsNorRefusesForThisOne) {
  Hear(Answer(10, 0, 5, true));
  Hear(Refusal(11), /*incarnation=*/2);
  EXPECT_EQ(Verdict(12), kOk);
  Hear(Answer(13, 0, 7, false));
  Hear(Answer(14, 0, 99, true), /*incarnation=*/3);
  EXPECT_EQ(Verdict(15), kPermissionDenied);
}

TEST_F(RightsTableTest, AStoreThatWentBackBeginsAnotherEra) {
  Hear(Answer(10, 0, 7, false));
  Hear(Answer(20, 1, 5, true));
  EXPECT_EQ(table_.EraOf(1), (Era{1, 1}));
  EXPECT_EQ(Verdict(20, {1, 0}), kPermissionDenied);
  EXPECT_EQ(Verdict(20, {1, 1}), kOk);
}

TEST_F(RightsTableTest, AnUnchangedVersionRenewsEveryAnswer) {
  Hear(Answer(10, 0, 5, true));
  EXPECT_EQ(Verdict(100), kUnavailable);
  table_.NoteStore(1, Answer(100, 0, 5, false));
  EXPECT_EQ(Verdict(100), kOk);
  table_.NoteStore(1, Answer(200, 0, 7, false));
  EXPECT_EQ(Verdict(200), kUnavailable);
}

TEST_F(RightsTableTest, TheFileHasRefusalsAndForgetsWhatTheTableForgets) {
  Hear(Answer(10, 0, 5, true));
  Hear(Refusal(11), 1, "made up");
  EXPECT_EQ(table_.Find("made up"), nullptr);
  for (size_t i = 0; i < kReadersMax; ++i) Hear(Answer(12, 0, 5, true), 1, std::to_string(i));
  Hear(Refusal(13), 1, "7");
  RightsTable restored([](auto...) {});
  RightsFile(base::Runtime::System(), dir_).Load(&restored);
  EXPECT_EQ(restored.readers().size(), kReadersMax);
  EXPECT_EQ(restored.Find("ann"), nullptr);
  EXPECT_EQ(restored.Find("7")->answers.at({1}).refusal, server::ErrInvalidAuthToken());
  EXPECT_TRUE(restored.Find("8")->answers.at({1}).refusal.ok());
}

}  // namespace
}  // namespace holdfast::agent
