// Translates the JSON of a call under /accounts/ into a write of Accounts (docs/reference/agent.md,
// "Write accounts"). This is thread-safe.
#pragma once

#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/accounts/fields.h"
#include "holdfast/accounts.h"

namespace holdfast::agent {

struct AccountWrite {
  std::string name;  // The user's.
  AccountWriteOptions options = {};
  bool is_revocation = false;  // It may take access away.
  // Set if the write needs the user's present password, which must pass the limits on guesses.
  std::optional<std::string> old_password = std::nullopt;
  // Makes the write, and returns the body of the response. It blocks.
  std::function<absl::StatusOr<nlohmann::json>(const Accounts&, const AccountWriteOptions&)> run =
      nullptr;
};

// `call` is the last part of the path, such as "add-user". Returns NOT_FOUND if there is no such
// call, and INVALID_ARGUMENT if the body does not fit it.
absl::StatusOr<AccountWrite> ParseAccountWrite(std::string_view call, std::string_view body);

// Reads a field such as "12h" or "30d". Returns `absent` if it is missing.
absl::Duration DurationIn(internal::Fields& fields, const char* name, absl::Duration absent);
// Returns the first error of a request's body, including one for a field that was not read.
absl::Status BodyStatus(internal::Fields& fields);

}  // namespace holdfast::agent
