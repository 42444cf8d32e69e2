// What this program calls itself, and the etcd it speaks like.
#pragma once

#include <string_view>

#include "wire/etcd/api_version.h"

namespace holdfast::server {

inline constexpr std::string_view kVersion = HOLDFAST_VERSION;

}  // namespace holdfast::server
