// Tests how a mirror finds and ends the revocations that a restore has lost (Accounts U10).
#include "client/mirror/lost_revocations.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

class RestoredAccounts : public ::testing::Test {
 protected:
  using Records = std::map<std::string, Entry>;
  static constexpr const char* kAnn = R"({"id":"1","hash":"secret-1","scopes":["a","b"]})";
  static constexpr const char* kDisabledAnn =
      R"({"id":"1","hash":"secret-1","scopes":["a","b"],"disabled":true})";

  void Put(const std::string& record, const std::string& value) {
    Entry& entry = records_[record];
    entry.key = "/a/" + record;
    entry.value = value;
    entry.mod_revision = ++revision_;
    if (entry.create_revision == 0) entry.create_revision = revision_;
  }
  void Remove(const std::string& record) {
    records_.erase(record);
    Put("removed/" + record, "");
  }
  Version Head() {
    store_.Clear();
    for (const auto& [record, entry] : records_) store_.Put(ToView(entry));
    return {.records = store_.Build(revision_),
            .build = ++builds_,
            .revision = revision_,
            .store = {1, incarnation_}};
  }
  // Gives the store these records, and the mirror `before` as what it knew.
  void Restore(const Records& backup, const Version& before) {
    records_ = backup;
    revision_ += 1'000'000;
    ++incarnation_;
    lost_.Find(before, Head());
  }
  void Restore(const Records& backup) { Restore(backup, Head()); }
  v1::PrefixReport Report() {
    lost_.Update(Head());
    v1::PrefixReport report;
    lost_.Fill(&report);
    EXPECT_THAT(report.SerializeAsString(), Not(HasSubstr("secret")));
    return report;
  }
  std::vector<std::string> Listed() {
    std::vector<std::string> lines;
    const v1::PrefixReport report = Report();
    for (const v1::PrefixReport::LostRevocation& one : report.lost_revocations()) {
      std::string line = one.record() + (one.removed() ? " removed" : "") +
                         (one.disabled() ? " disabled" : "") + (one.password() ? " password" : "") +
                         (one.sessions() ? " sessions" : "") +
                         (one.shortened() ? " shortened" : "");
      for (const std::string& scope : one.scopes()) line += " -" + scope;
      lines.push_back(line);
    }
    return lines;
  }
  // Returns the backup.
  Records LoseDisabling() {
    Put("users/ann", kAnn);
    Records backup = records_;
    Put("users/ann", kDisabledAnn);
    Restore(backup);
    return backup;
  }

  VersionStore store_;
  Records records_;
  uint64_t revision_ = 0;
  uint64_t builds_ = 0;
  uint64_t incarnation_ = 1;
  LostRevocations lost_{"/a/"};
};

TEST_F(RestoredAccounts, EachPartEndsWithItsOwnRevocation) {
  Put("users/ann", kAnn);
  const Records backup = records_;
  Put("users/ann", R"({"id":"1","hash":"secret-2","scopes":["a"],"sessions_after":5})");
  Restore(backup);
  EXPECT_THAT(Listed(), ElementsAre("users/ann password sessions -b"));
  Put("users/ann", R"({"id":"1","hash":"secret-1","scopes":["a","b","c"],"sessions_after":9})");
  EXPECT_THAT(Listed(), ElementsAre("users/ann password -b"));
  Put("users/ann", R"({"id":"1","hash":"secret-3","scopes":["a","b","c"],"sessions_after":9})");
  EXPECT_THAT(Listed(), ElementsAre("users/ann -b"));
  Put("users/ann", R"({"id":"1","hash":"secret-3","scopes":["a","c"],"sessions_after":9})");
  EXPECT_THAT(Listed(), IsEmpty());
  EXPECT_EQ(lost_.Encode(), "");
}

TEST_F(RestoredAccounts, ADisabledUserCannotEndItByChangingThePassword) {
  LoseDisabling();
  Put("users/ann", R"({"id":"1","hash":"secret-2","scopes":["a","b"]})");
  EXPECT_THAT(Listed(), ElementsAre("users/ann disabled"));
  Put("users/ann", kDisabledAnn);
  EXPECT_THAT(Listed(), IsEmpty());
  Put("users/ann", kAnn);
  EXPECT_THAT(Listed(), IsEmpty());
}

TEST_F(RestoredAccounts, FindsRemovalsButNoAccidents) {
  for (const char* const user : {"ann", "deleted", "garbled", "again", "overwritten"})
    Put(fmt::format("users/{}", user), kAnn);
  Put("keys/k", R"({"sha256":"secret","user":"ann"})");
  Put("signers/s", R"({"public_key":"p"})");
  const Records backup = records_;
  Remove("users/ann");
  records_.erase("keys/k");
  records_.erase("users/deleted");
  Put("users/garbled", "{");
  Remove("users/again");
  Put("users/again", R"({"id":"2"})");
  Put("users/overwritten", R"({"disabled":true})");
  Put("signers/s", R"({"public_key":"p","until":7})");
  Restore(backup);
  EXPECT_THAT(Listed(),
              ElementsAre("users/again removed", "users/ann removed", "users/overwritten disabled",
                          "signers/s shortened", "keys/k removed"));
}

TEST_F(RestoredAccounts, AMirrorThatIsOlderThanTheBackupFindsNothing) {
  Put("users/ann", kDisabledAnn);
  Remove("users/bob");
  const Version cached = Head();
  Put("users/ann", kAnn);
  Put("users/bob", kAnn);
  Restore(Records(records_), cached);
  EXPECT_THAT(Listed(), IsEmpty());
}

TEST_F(RestoredAccounts, AnotherClusterHasLostNothing) {
  const Records backup = LoseDisabling();
  Put("users/ann", kDisabledAnn);
  const Version before = Head();
  incarnation_ += uint64_t{1} << 40;
  Restore(backup, before);
  EXPECT_THAT(Listed(), IsEmpty());
}

TEST_F(RestoredAccounts, OutlastsARestartAndASecondRestore) {
  const Records backup = LoseDisabling();
  const std::string saved = lost_.Encode();
  lost_ = LostRevocations("/a/", saved);
  Restore(backup);
  EXPECT_THAT(Listed(), ElementsAre("users/ann disabled"));
  EXPECT_TRUE(LostRevocations("/a/", saved.substr(0, saved.size() - 1)).empty());
}

TEST_F(RestoredAccounts, KeepingEndsAllForEveryProcessButNotThoseOfALaterRestore) {
  Put("users/ann", kAnn);
  const Records backup = records_;
  Put("users/ann", kDisabledAnn);
  const Version cached = Head();
  Restore(backup);
  const std::string saved = lost_.Encode();
  Put("removed/kept", "");
  EXPECT_THAT(Listed(), IsEmpty());
  lost_.Merge(LostRevocations("/a/", saved), Head());
  lost_.Find(cached, Head());
  EXPECT_THAT(Listed(), IsEmpty());
  LoseDisabling();
  EXPECT_THAT(Listed(), ElementsAre("users/ann disabled"));
}

TEST_F(RestoredAccounts, TheListAndTheReportHaveLimits) {
  const std::string large = fmt::format(R"({{"note":"{:15000}"}})", "");
  for (int i = 0; i < 400; ++i) Put(fmt::format("users/{:03}", i), large);
  const Records backup = records_;
  for (int i = 0; i < 400; ++i) Remove(fmt::format("users/{:03}", i));
  Restore(backup);
  EXPECT_LE(lost_.Encode().size(), LostRevocations::kBytesMax);
  EXPECT_EQ(Report().lost_revocation_count(), 400);
  EXPECT_EQ(Listed().back(), "users/039 removed");
  Remove("users/000");
  EXPECT_EQ(Report().lost_revocation_count(), 399);
  EXPECT_EQ(Listed().back(), "users/040 removed");
}

}  // namespace
}  // namespace holdfast::internal
