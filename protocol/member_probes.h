// How clients learn about the member behind an endpoint, without a login.
#pragma once

#include <cstdint>

namespace holdfast::protocol {

// A paused member lets no gRPC connection become ready (Wire W12). A tool that wants to be told why
// announces this HPACK table size, because its SETTINGS are all that it sends before it is ready.
// Every other server takes it as the ordinary setting that it is.
inline constexpr uint32_t kAsksWhyTableBytes = 4168;

// The trailer of a gRPC health check that has the member's id, in hexadecimal.
inline constexpr char kMemberIdKey[] = "holdfast-member";

}  // namespace holdfast::protocol
