// The flags that etcd has and holdfastd lacks, and which of their values a member can go without.
//
// This file has only pure functions.
#pragma once

#include <string_view>

namespace holdfast::server {

// Returns whether `name` is a flag of etcd, and none of holdfastd.
bool IsEtcdOnlyFlag(std::string_view name);

// Returns whether it is such a flag that only tunes etcd, so that any value may be ignored.
bool IsEtcdTuningFlag(std::string_view name);

// Returns why a member cannot do what such a flag asks for, and what to do instead. The text is
// empty if the flag only tunes, or if the value asks for what every member does.
std::string_view WhyEtcdFlagIsRefused(std::string_view name, std::string_view value);

}  // namespace holdfast::server
