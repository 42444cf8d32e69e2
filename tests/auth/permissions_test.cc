// Tests users, roles and permission checks, without a member.
#include "server/rights/caller_permissions.h"

#include <gmock/gmock.h>

#include <cstdlib>
#include <map>
#include <set>

#include "server/rights/auth_change.h"
#include "server/rights/auth_records.h"
#include "tests/scratch_dir.h"
#include "tests/seed.h"
#include "tests/server/kv/kv_test_util.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server::testing {
namespace {

using auth::v1::Change;
using storage::KeySpan;

// Auth tables in which auth is enabled. Ann has the roles r0, r1 and r2, which have no permissions
// yet.
struct UserDirectory {
  UserDirectory() {
    Do("kind: ADD_USER user: 'root' password_hash: 'h'");
    Do("kind: GRANT_ROLE user: 'root' role: 'root'");
    Do("kind: ENABLE token_key: 'k'");
    Do("kind: ADD_USER user: 'ann'");
    for (int i = 0; i < 3; ++i) {
      Do(fmt::format("kind: ADD_ROLE role: 'r{}'", i));
      Do(fmt::format("kind: GRANT_ROLE user: 'ann' role: 'r{}'", i));
    }
  }
  absl::Status Try(const Change& change) {
    const auto writes = ChangeAuth(change, 0, &tables);
    for (const MetaWrite& write : writes.value_or(std::vector<MetaWrite>())) {
      records.erase(write.key);
      if (write.value.has_value()) records[write.key] = *write.value;
    }
    return writes.status();
  }
  void Do(const std::string& change) { CHECK_OK(Try(Parse<Change>(change))); }
  absl::Status Grant(uint64_t role, const std::string& key, const std::string& end) {
    auto change = Parse<Change>(fmt::format("kind: GRANT_PERMISSION role: 'r{}'", role));
    change.mutable_permission()->set_read(true);
    change.mutable_permission()->set_key(key);
    change.mutable_permission()->set_range_end(end);
    return Try(change);
  }
  CallerPermissions AnnsPermissions() const {
    return {std::make_shared<AuthTables>(tables),
            {Caller::Kind::kUser, tables.FindUser("ann")->id()}};
  }

  AuthTables tables;
  std::map<std::string, std::string> records;
};

base::Rng SeededRng() { return base::Rng(TestSeed()); }

std::vector<std::string> KeysUpTo(size_t length) {
  std::vector<std::string> keys = {""};
  for (size_t i = 0; keys[i].size() < length; ++i) {
    for (const char byte : {'\0', 'a', '\xff'}) keys.push_back(keys[i] + byte);
  }
  return {keys.begin() + 1, keys.end()};
}

// Compares the range checks with a model that is a set of single keys. The keys are up to one byte
// longer than any bound, so every gap between two bounds contains one.
TEST(CallerPermissions, ARangeIsPermittedIfEachOfItsKeysIs) {
  base::Rng rng = SeededRng();
  const std::vector<std::string> bounds = KeysUpTo(2), all = KeysUpTo(3);
  const auto keys_of = [&all](const std::string& key, const std::string& end) {
    std::set<std::string> keys = {key};
    for (const std::string& one : all) {
      if (one >= key && (end == KeySpan::kZero || one < end)) keys.insert(one);
    }
    return keys;
  };
  const auto bound = [&] { return bounds[rng.Below(bounds.size())]; };
  std::map<bool, int> outcomes;
  for (int round = 0; round < 300; ++round) {
    UserDirectory directory;
    std::set<std::string> granted;
    for (uint64_t left = rng.Below(10); left > 0; --left) {
      const std::string key = bound(), end = rng.OneIn(3) ? "" : bound();
      if (directory.Grant(rng.Below(3), key, end).ok()) granted.merge(keys_of(key, end));
    }
    const CallerPermissions permissions = directory.AnnsPermissions();
    for (int i = 0; i < 100; ++i) {
      const std::string key = bound(), end = rng.OneIn(5) ? "" : bound();
      const bool may = std::ranges::includes(granted, keys_of(key, end));
      ASSERT_EQ(permissions.CheckKeys(AccessMode::kRead, KeySpan::Of(key, end)).ok(), may)
          << ::testing::PrintToString(std::tuple(key, end, granted));
      ASSERT_EQ(permissions.CheckKeys(AccessMode::kWrite, KeySpan::Of(key, end)),
                ErrPermissionDenied());
      ++outcomes[may];
    }
  }
  EXPECT_GT(std::min(outcomes[true], outcomes[false]), 3000);
}

// A field that etcd adds fails this test until it is put into one of the two lists. That forces a
// decision on whether it needs a permission check.
TEST(CallerPermissions, EveryFieldOfARequestIsVisitedOrHarmless) {
  const std::set<std::string> visited = {
      "key",        "range_end", "prev_kv",       "lease",       "compare",
      "success",    "failure",   "request_range", "request_put", "request_delete_range",
      "request_txn"};
  const std::set<std::string> harmless = {"limit",
                                          "revision",
                                          "sort_order",
                                          "sort_target",
                                          "serializable",
                                          "keys_only",
                                          "count_only",
                                          "min_mod_revision",
                                          "max_mod_revision",
                                          "min_create_revision",
                                          "max_create_revision",
                                          "value",
                                          "ignore_value",
                                          "ignore_lease",
                                          "result",
                                          "target",
                                          "version",
                                          "create_revision",
                                          "mod_revision",
                                          "start_revision",
                                          "progress_notify",
                                          "filters",
                                          "watch_id",
                                          "fragment",
                                          "holdfast_decisions",
                                          "holdfast_epoch",
                                          "holdfast_uncounted",
                                          "holdfast_expires",
                                          "holdfast_metadata",
                                          "holdfast_push",
                                          "holdfast_accept",
                                          "holdfast_ttl"};
  std::vector types = {etcdserverpb::TxnRequest::descriptor(),
                       etcdserverpb::WatchCreateRequest::descriptor()};
  for (size_t next = 0; next < types.size(); ++next) {
    for (int i = 0; i < types[next]->field_count(); ++i) {
      const auto* field = types[next]->field(i);
      EXPECT_TRUE(visited.contains(std::string(field->name())) ||
                  harmless.contains(std::string(field->name())))
          << field->full_name();
      const auto* inner = field->message_type();
      if (inner != nullptr && std::ranges::count(types, inner) == 0) types.push_back(inner);
    }
  }
  EXPECT_EQ(types.size(), 7u);
}

TEST(CallerPermissions, ARoleBeyondItsAgeLimitIsUnavailableAndNotDenied) {
  UserDirectory directory;
  ASSERT_TRUE(directory.Grant(0, "a", "c").ok() && directory.Grant(1, "c", "e").ok());
  directory.Do("kind: LIMIT_ROLE role: 'r1' max_age_ms: 5000");
  const auto read = [&](std::optional<absl::Duration> age, const char* key, const char* end) {
    CallerPermissions permissions = directory.AnnsPermissions();
    permissions.SetAge(age);
    return permissions.CheckKeys(AccessMode::kRead, KeySpan::Of(key, end)).code();
  };
  EXPECT_EQ(read(absl::Seconds(5), "a", "e"), absl::StatusCode::kOk);
  EXPECT_EQ(read(absl::Milliseconds(5001), "a", "e"), absl::StatusCode::kUnavailable);
  EXPECT_EQ(read(std::nullopt, "d", ""), absl::StatusCode::kUnavailable);
  EXPECT_EQ(read(std::nullopt, "a", "c"), absl::StatusCode::kOk);
  EXPECT_EQ(read(std::nullopt, "a", "f"), absl::StatusCode::kPermissionDenied);

  directory.Do("kind: GRANT_ROLE user: 'ann' role: 'root'");
  directory.Do("kind: ADD_ROLE role: 'root'");
  directory.Do("kind: LIMIT_ROLE role: 'root' max_age_ms: 1000");
  EXPECT_EQ(read(absl::Seconds(1), "z", ""), absl::StatusCode::kOk);
  EXPECT_EQ(read(absl::Seconds(2), "z", ""), absl::StatusCode::kUnavailable);
  EXPECT_EQ(read(absl::Seconds(2), "d", ""), absl::StatusCode::kOk);
}

struct LeaseOfKeys {
  absl::Status ScanLeaseKeys(int64_t, std::string_view from, std::string_view end,
                             const storage::MvccStore::KeyVisitor& visit) const {
    scans.push_back(fmt::format("{}-{}", from, end));
    const auto it = keys.lower_bound(std::string(from));
    if (it != keys.end() && (end.empty() || *it < end)) visit(*it);
    return absl::OkStatus();
  }
  std::set<std::string> keys;
  mutable std::vector<std::string> scans = {};
};

TEST(CallerPermissions, ALeaseIsScannedOnlyWhereTheCallerHasNoPermission) {
  UserDirectory directory;
  ASSERT_TRUE(directory.Grant(0, "a", "b").ok() && directory.Grant(1, "c", "d").ok());
  const LeaseOfKeys lease = {{"a", "a1", "c1"}};
  EXPECT_TRUE(directory.AnnsPermissions().CheckLease(AccessMode::kRead, 1, lease).ok());
  EXPECT_THAT(lease.scans, ::testing::ElementsAre(std::string("\0-a", 3), "b-c", "d-"));
}

TEST(CallerPermissions, AKeyOfALeaseIsFoundInAnyOfManyGaps) {
  UserDirectory directory;
  for (int i = 100; i < 300; i += 2)
    ASSERT_TRUE(directory.Grant(i % 3, std::to_string(i), "").ok());
  for (int i = 100; i < 300; ++i) {
    const LeaseOfKeys lease = {{"110", "200", std::to_string(i)}};
    EXPECT_EQ(directory.AnnsPermissions().CheckLease(AccessMode::kRead, 1, lease).ok(), i % 2 == 0)
        << i;
    EXPECT_LT(lease.scans.size(), 20u);
  }
}

TEST(AuthTables, RootIsNotLockedOutByAnEmptyPassword) {
  UserDirectory directory;
  const auto empty = Parse<Change>("kind: CHANGE_PASSWORD user: 'root'");
  EXPECT_TRUE(absl::IsFailedPrecondition(directory.Try(empty)));
  directory.Do("kind: DISABLE");
  EXPECT_TRUE(directory.Try(empty).ok());
  EXPECT_TRUE(absl::IsFailedPrecondition(directory.Try(Parse<Change>("kind: ENABLE"))));
}

std::set<std::string> ContentOf(const AuthTables& tables) {
  std::set<std::string> lines = {Text(tables.state)};
  tables.users().ForEach(
      [&](const UserRecord& user) { lines.insert(Text(*tables.FindUser(user.id()))); });
  tables.roles().ForEach([&](const AuthRole& role) {
    std::string line = Text(role.record);
    for (const auto& permission : role.permissions) line += Text(permission->record);
    lines.insert(line);
  });
  return lines;
}

TEST(AuthTables, StoredRecordsMatchMemoryAndCopiesDoNotChange) {
  base::Rng rng = SeededRng();
  UserDirectory directory;
  const auto word = [&rng] { return std::array{"", "a", "ab", "b", "root"}[rng.Below(5)]; };
  for (int i = 0; i < 3000; ++i) {
    const AuthTables copy = directory.tables;
    const std::set<std::string> before = ContentOf(copy);
    const uint64_t kind =
        rng.OneIn(2) ? uint64_t{Change::GRANT_PERMISSION} : rng.Below(Change::Kind_ARRAYSIZE);
    const absl::Status status = directory.Try(Parse<Change>(
        fmt::format("kind: {} user: '{}' role: '{}' max_age_ms: {} permission {{ key: '{}' "
                    "range_end: '{}' read: {} write: true }}",
                    kind, word(), word(), rng.Below(3000), word(), word(), rng.OneIn(2))));
    ASSERT_EQ(ContentOf(copy), before);
    ASSERT_TRUE(status.ok() || ContentOf(directory.tables) == before) << status;
  }
  const ScratchDir dir;
  const auto store = OpenStore(dir / "db");
  const auto writer = store->NewWriter();
  for (const auto& [key, value] : directory.records) writer->PutMeta(key, value);
  ASSERT_TRUE(writer->Commit(Index(1), Term(1)).ok());
  EXPECT_EQ(ContentOf(ReadAuthTables(*store->NewView()).value()), ContentOf(directory.tables));
  size_t live = 1 + directory.tables.users().size();
  directory.tables.roles().ForEach([&](const auto& role) { live += 1 + role.permissions.size(); });
  EXPECT_EQ(directory.records.size(), live) << "nothing is left of what was deleted";
}

TEST(AuthTables, RevokedCertificatesHaveALimitAndAreNoChangeOfUsers) {
  AuthTables tables;
  auto change = Parse<Change>("kind: REVOKE_CERTIFICATES");
  for (size_t i = 0; i < kRevokedCertificatesMax; ++i)
    change.add_certificates(fmt::format("0123abcd/{:X}", i));
  ASSERT_TRUE(ChangeAuth(change, 0, &tables).ok());
  EXPECT_TRUE(tables.never_modified());
  const auto apply = [&tables](const std::string& kind, const std::string& serial) {
    const auto text =
        fmt::format("kind: {}_CERTIFICATES certificates: '0123abcd/{}'", kind, serial);
    return ChangeAuth(Parse<Change>(text), 0, &tables);
  };
  EXPECT_TRUE(apply("REVOKE", "7").value().empty());
  EXPECT_TRUE(absl::IsFailedPrecondition(apply("REVOKE", "FFFFFF").status()));
  const CallerCertificates seventh = {.own = base::NumberOfCertificate("0123abcd/7")};
  EXPECT_TRUE(tables.IsRevoked(seventh));
  ASSERT_TRUE(apply("UNREVOKE", "7").ok());
  EXPECT_FALSE(tables.IsRevoked(seventh));
  EXPECT_TRUE(apply("REVOKE", "FFFFFF").ok());
}

TEST(AuthTables, EachLimitIsReachedAndRejectsTheNext) {
  UserDirectory directory;
  const auto fill = [&](const char* text, auto vary) {
    auto change = Parse<Change>(text);
    for (size_t made = 0;; ++made) {
      vary(change, std::to_string(made));
      const absl::Status status = ChangeAuth(change, 0, &directory.tables).status();
      if (status.ok()) continue;
      EXPECT_THAT(status.ToString(), ::testing::HasSubstr("is reached: remove some"));
      return made;
    }
  };
  const auto user = [](Change& change, const std::string& name) { change.set_user(name); };
  const auto role = [](Change& change, const std::string& name) { change.set_role(name); };
  const auto key = [](Change& change, const std::string& name) {
    change.mutable_permission()->set_key(name);
  };
  EXPECT_EQ(fill("kind: ADD_USER", user), kUsersMax - 2);
  EXPECT_EQ(fill("kind: ADD_ROLE", role), kRolesMax - 3);
  EXPECT_EQ(fill("kind: GRANT_ROLE user: 'ann'", role), kRolesOfUserMax - 3);
  // Adds most of the permissions at once, because each grant copies the role.
  AuthRole::Permissions most;
  while (most.size() < kPermissionsOfRoleMax - 5) {
    most.push_back(std::make_shared<KeyPermission>(
        Parse<auth::v1::Permission>(fmt::format("key: 'k{:05}' read: true", most.size()))));
  }
  directory.tables.Put(directory.tables.FindRole("r0")->record, most);
  EXPECT_EQ(fill("kind: GRANT_PERMISSION role: 'r0' permission { read: true }", key), 5u);
  EXPECT_TRUE(
      directory.AnnsPermissions().CheckKeys(AccessMode::kRead, KeySpan::Of("k09000", "")).ok());
  EXPECT_TRUE(directory.Grant(1, std::string(kPermissionKeyBytesMax, 'k'), "").ok());
  EXPECT_FALSE(directory.Grant(1, std::string(kPermissionKeyBytesMax + 1, 'k'), "").ok());
}

}  // namespace
}  // namespace holdfast::server::testing
