// Generates accounts for the users of a service (docs/use/accounts.md), as test data for an outage
// drill or a benchmark.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/account_records.h"
#include "holdfast/client.h"

namespace holdfast::bench {

inline constexpr char kAccountsPrefix[] = "/accounts/";
// A scope (a named permission) that is granted only while the service's copy of the accounts is
// fresh.
inline constexpr char kFreshScope[] = "admin";

// One generated user: the stored record, and the secrets with which the user logs in.
struct Person {
  std::string name = {};
  std::string password = {};  // Empty if no password matches the record's hash.
  accounts::User record = {};
  accounts::MadeApiKey key = {};  // The user's API key.

  // Returns the key under which `record` is stored in the cluster.
  std::string path() const { return accounts::UserPath(kAccountsPrefix, name); }
};

// Generates `count` people, each with an API key, two ordinary scopes and kFreshScope. Hashing at
// the bcrypt `cost` is expensive, so only the first `with_password` people get a password, each a
// different one. The other records have the same size.
absl::StatusOr<std::vector<Person>> MakePeople(size_t count, size_t with_password, int cost);

// Writes to the cluster a new signer (a key pair that signs login sessions), and the first `count`
// people with their API keys. REQUIRES: 1 <= count <= people.size().
absl::Status StorePeople(Client& client, const std::vector<Person>& people, size_t count);
// Disables or enables the person's account, and returns the revision of that change.
absl::StatusOr<uint64_t> SetDisabled(Client& client, const Person& person, bool disabled);

}  // namespace holdfast::bench
