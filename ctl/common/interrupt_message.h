// Prints a message if a signal stops holdfastctl while a write is in flight.
#pragma once

#include <array>
#include <csignal>
#include <string>

namespace holdfast::ctl {

// While an object exists, SIGINT, SIGTERM and SIGHUP write `text` to standard error and exit with
// kMaybeCommitted (4), the code for an unknown outcome. A signal that is ignored stays ignored.
// REQUIRES: only one object exists at a time.
class InterruptMessage {
 public:
  explicit InterruptMessage(const std::string& text);
  ~InterruptMessage();
  InterruptMessage(const InterruptMessage&) = delete;
  InterruptMessage& operator=(const InterruptMessage&) = delete;

  // Replaces the message.
  void Set(const std::string& text);

 private:
  static constexpr std::array kSignals = {SIGINT, SIGTERM, SIGHUP};

  std::array<struct sigaction, kSignals.size()> previous_actions_ = {};
};

}  // namespace holdfast::ctl
