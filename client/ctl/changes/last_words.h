// What holdfastctl says if it is told to end while a change is under way.
#pragma once

#include <array>
#include <csignal>
#include <string>

namespace holdfast::ctl {

// While one lives, SIGINT, SIGTERM and SIGHUP write `text` to standard error and end the process
// with kMaybeCommitted. A signal that is ignored stays so. REQUIRES: one at a time.
class LastWords {
 public:
  explicit LastWords(const std::string& text);
  ~LastWords();
  LastWords(const LastWords&) = delete;
  LastWords& operator=(const LastWords&) = delete;

  // In place of the text before.
  void Set(const std::string& text);

 private:
  static constexpr std::array kSignals = {SIGINT, SIGTERM, SIGHUP};

  std::array<struct sigaction, kSignals.size()> before_ = {};
};

}  // namespace holdfast::ctl
