// What a call that this process makes to itself says of the call that it is made for (Auth I3).
// It travels as metadata behind a secret of the process, so nobody outside can say it.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "wire/caller.h"

namespace holdfast::server {

inline constexpr char kRelayKey[] = "holdfast-relay-bin";

struct Relay {
  Caller caller;  // nobody: the inner call finds it out
  std::string_view peer;
  std::string_view certificate_name;

  // Only for a channel inside the process.
  std::string Encode() const;
  // Points into `bytes`. nullopt: this process has not made them.
  static std::optional<Relay> Decode(std::string_view bytes);
};

}  // namespace holdfast::server
