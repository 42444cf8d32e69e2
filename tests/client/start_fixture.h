// A fixture for the tests of what a new process serves. It restarts a mirror of /a/ with a disk
// cache, in virtual time, and opens live values on it.
#pragma once

#include <sys/mman.h>
#include <unistd.h>

#include <array>
#include <memory>
#include <string>
#include <thread>

#include "client/status/mirror_log.h"
#include "tests/client/accept_fixture.h"

namespace holdfast::test {

class StartTest : public AcceptTest {
 protected:
  using LiveValue = absl::StatusOr<std::shared_ptr<internal::LiveCore>>;

  StartTest() {
    EnableDiskCache();
    with_defaults_ = false;
    store_ = {{"/a/k", "1"}, {"/a/other", "1"}};
    scheduler_->StandStillWhile([this] { return set_ != nullptr && mirror().validating(); });
  }

  // Starts a process, without letting any time pass.
  void Start(const Policy& policy = Policy::Latest()) {
    if (set_ != nullptr) Close();
    Open({{"/a/", policy}});
    scheduler_->Advance(absl::ZeroDuration());
  }

  void ChangeWhileAway(const Records& changes) {
    Close();
    ++revision_;
    for (const auto& [key, value] : changes) store_[key] = value;
    std::erase_if(store_, [](const auto& record) { return record.second.empty(); });
  }

  // Opens a live value whose parser rejects "typo". A null `default_value` means that it has none.
  LiveValue OpenValue(const std::string& key, const char* default_value = nullptr) {
    const auto parse = [](std::string_view text) -> absl::StatusOr<internal::AnyValue> {
      if (text == "typo") return absl::InvalidArgumentError("not a number");
      return std::make_shared<std::string>(text);
    };
    LiveValue live;
    done_ = false;
    std::thread opener([&] {
      live = mirror().OpenLive(
          key, parse, default_value ? std::make_shared<std::string>(default_value) : nullptr);
      done_ = true;
    });
    while (!done_) scheduler_->Drain();
    opener.join();
    scheduler_->Advance(absl::ZeroDuration());
    return live;
  }
  static std::string TextOf(const internal::AnyValue& value) {
    return *std::static_pointer_cast<const std::string>(value);
  }
  // Returns the current value, or "error" if it has not opened.
  static std::string Current(const LiveValue& live) {
    return live.ok() ? TextOf((*live)->Current()) : "error";
  }
  // Returns the first value of a new live value, or "error".
  std::string OpenLive(const std::string& key, const char* default_value = nullptr) {
    return Current(OpenValue(key, default_value));
  }

  // Returns what `log` writes about the mirror now.
  std::string Logged(internal::MirrorLog& log) {
    const int file = memfd_create("log", 0);
    internal::SetLogDescriptor(file);
    log.Update(mirror(), /*has_observer=*/false, "refused", scheduler_->Now());
    internal::SetLogDescriptor(STDERR_FILENO);
    std::array<char, 4096> text = {};
    EXPECT_GE(pread(file, text.data(), text.size() - 1, 0), 0);
    close(file);
    return text.data();
  }
};

}  // namespace holdfast::test
