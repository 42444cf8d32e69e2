// Accounts of a service's own users (docs/use/accounts.md), made up for a drill or a measurement.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/account_records.h"
#include "holdfast/client.h"

namespace holdfast::bench {

inline constexpr char kAccountsPrefix[] = "/accounts/";
inline constexpr char kFreshScope[] = "admin";

struct Person {
  std::string name = {};
  std::string password = {};  // empty: none that anybody knows
  accounts::User record = {};
  accounts::MadeApiKey key = {};

  std::string path() const { return accounts::UserPath(kAccountsPrefix, name); }
};

// Each has an API key, two scopes and kFreshScope. Hashing is dear, so only the first
// `with_password` have a password, each their own; the others' records are as long.
absl::StatusOr<std::vector<Person>> MakePeople(size_t count, size_t with_password, int cost);

// A new signer, and the first `count` of them with their keys.
absl::Status StorePeople(Client& client, const std::vector<Person>& people, size_t count);
// The revision of the change.
absl::StatusOr<uint64_t> SetDisabled(Client& client, const Person& person, bool disabled);

}  // namespace holdfast::bench
