// Validates the names in account records and tokens. Each function returns an empty string if the
// name is valid. Otherwise it returns a phrase, such as "must have 1 to N bytes", that the caller
// appends to a description of the name.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::internal {

std::string UserNameError(std::string_view name);
std::string RecordIdError(std::string_view id);
std::string ScopeError(std::string_view scope);
// Checks the pair of prefixes. Unlike the others, it returns a complete sentence.
std::string AccountPrefixesError(std::string_view prefix, std::string_view signing_prefix);

}  // namespace holdfast::internal
