// What the names in records and tokens may be. Each gives a flaw in words that follow the name;
// empty: there is none.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::internal {

std::string FlawOfUserName(std::string_view name);
std::string FlawOfRecordId(std::string_view id);
std::string FlawOfScope(std::string_view scope);
// A whole sentence.
std::string FlawOfPrefixes(std::string_view prefix, std::string_view signing_prefix);

}  // namespace holdfast::internal
