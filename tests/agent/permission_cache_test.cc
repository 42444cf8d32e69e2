// Tests which of the cluster's responses about a token the agent's permission cache uses (Agent
// A2), and that the permission file preserves them.
#include "agent/store/permission_cache.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>

#include "agent/store/permission_file.h"
#include "base/runtime.h"
#include "tests/scratch_dir.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

class PermissionCacheTest : public testing::Test {
 protected:
  static base::ClockSample At(int seconds) {
    const int64_t ns = absl::ToInt64Nanoseconds(absl::Seconds(seconds));
    return {ns, ns, ns};
  }
  PermissionCacheTest() { file_.Rewrite(cache_); }

  // Returns the result from a member whose data is `age` seconds old.
  static AuthResult ResultWithPermissions(int now, int age, uint64_t version, bool may_read) {
    AuthResult result = {.freshness = {At(now), absl::Seconds(age), Proof::kProven},
                         .arrival = At(now)};
    result.permissions.set_auth_enabled(true);
    result.permissions.set_auth_version(version);
    result.permissions.set_max_age_ms(60'000);
    result.permissions.mutable_readable()->add_intervals()->set_begin(may_read ? "a" : "z");
    return result;
  }
  static AuthResult RejectedResult(int now) {
    return {.rejection = server::ErrInvalidAuthToken(), .arrival = At(now)};
  }
  void Receive(const AuthResult& result, uint64_t incarnation = 1,
               const std::string& digest = "ann") {
    cache_.RecordToken(digest, cache_.RecordStore(incarnation, result), result);
  }
  absl::StatusCode AuthorizeAt(int now, AuthEra era = {1}) {
    const TokenEntry* const entry = cache_.Find("ann");
    if (entry == nullptr || !entry->results.contains(era)) return absl::StatusCode::kNotFound;
    return cache_.Authorize(era, entry->results.at(era), KeySpan::Of("k", ""), At(now)).code();
  }

  using enum absl::StatusCode;
  const std::string dir_ = NewScratchDir();
  PermissionFile file_{base::Runtime::System(), dir_};
  PermissionCache cache_{std::bind_front(&PermissionFile::Append, &file_)};
};

TEST_F(PermissionCacheTest, AStaleMemberDoesNotRestoreARevokedPermission) {
  Receive(ResultWithPermissions(10, 0, 5, true));
  Receive(ResultWithPermissions(20, 0, 7, false));
  Receive(ResultWithPermissions(21, 6, 5, true));
  EXPECT_EQ(AuthorizeAt(21), kPermissionDenied);
  Receive(RejectedResult(30));
  Receive(ResultWithPermissions(31, 2, 7, true));
  EXPECT_EQ(AuthorizeAt(31), kUnauthenticated);
  Receive(ResultWithPermissions(40, 1, 9, true));
  EXPECT_EQ(AuthorizeAt(40), kOk);
}

TEST_F(PermissionCacheTest, AnotherStoreNeitherGrantsNorRejectsForThisOne) {
  Receive(ResultWithPermissions(10, 0, 5, true));
  Receive(RejectedResult(11), /*incarnation=*/2);
  EXPECT_EQ(AuthorizeAt(12), kOk);
  Receive(ResultWithPermissions(13, 0, 7, false));
  Receive(ResultWithPermissions(14, 0, 99, true), /*incarnation=*/3);
  EXPECT_EQ(AuthorizeAt(15), kPermissionDenied);
}

TEST_F(PermissionCacheTest, AStoreThatWentBackBeginsAnotherEra) {
  Receive(ResultWithPermissions(10, 0, 7, false));
  Receive(ResultWithPermissions(20, 1, 5, true));
  EXPECT_EQ(cache_.EraOf(1), (AuthEra{1, 1}));
  EXPECT_EQ(AuthorizeAt(20, {1, 0}), kPermissionDenied);
  EXPECT_EQ(AuthorizeAt(20, {1, 1}), kOk);
}

TEST_F(PermissionCacheTest, AnUnchangedAuthVersionRenewsEveryCachedResult) {
  Receive(ResultWithPermissions(10, 0, 5, true));
  EXPECT_EQ(AuthorizeAt(100), kUnavailable);
  cache_.RecordStore(1, ResultWithPermissions(100, 0, 5, false));
  EXPECT_EQ(AuthorizeAt(100), kOk);
  cache_.RecordStore(1, ResultWithPermissions(200, 0, 7, false));
  EXPECT_EQ(AuthorizeAt(200), kUnavailable);
}

TEST_F(PermissionCacheTest, TheFileKeepsRejectionsAndDropsEvictedTokens) {
  Receive(ResultWithPermissions(10, 0, 5, true));
  Receive(RejectedResult(11), 1, "made up");
  EXPECT_EQ(cache_.Find("made up"), nullptr);
  for (size_t i = 0; i < kCachedTokensMax; ++i)
    Receive(ResultWithPermissions(12, 0, 5, true), 1, std::to_string(i));
  Receive(RejectedResult(13), 1, "7");
  PermissionCache restored([](auto...) {});
  PermissionFile(base::Runtime::System(), dir_).Load(&restored);
  EXPECT_EQ(restored.entries().size(), kCachedTokensMax);
  EXPECT_EQ(restored.Find("ann"), nullptr);
  EXPECT_EQ(restored.Find("7")->results.at({1}).rejection, server::ErrInvalidAuthToken());
  EXPECT_TRUE(restored.Find("8")->results.at({1}).rejection.ok());
}

}  // namespace
}  // namespace holdfast::agent
