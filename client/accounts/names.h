// Validates the names in account records and tokens. Each function returns an empty string if the
// name is valid. Otherwise it returns a phrase, such as "must have 1 to N bytes", that the caller
// appends to a description of the name.
#pragma once

#include <string>
#include <string_view>

#include "holdfast/accounts.h"

namespace holdfast::internal {

// A user name is 1 to accounts::kNameBytesMax (256) bytes of UTF-8, without invisible characters
// and without leading or trailing spaces.
std::string UserNameError(std::string_view name);
// Checks the id of an API key, or of a key that signs login sessions.
std::string RecordIdError(std::string_view id);
// Checks a scope, which is the name of a permission.
std::string ScopeError(std::string_view scope);
// Checks the names, the values and the size of the service's own fields of one user.
std::string AccountFieldsError(const AccountFields& fields);
// Checks the key prefixes of the account records and of the private signing keys. Each must end
// with '/', and they must not overlap. Unlike the others, it returns a complete sentence.
std::string AccountPrefixesError(std::string_view prefix, std::string_view signing_prefix);

}  // namespace holdfast::internal
