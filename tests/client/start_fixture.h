// A fixture for the tests of what a new process serves. It restarts a mirror of /a/ with a disk
// cache, in virtual time, and opens live values on it.
#pragma once

#include <sys/mman.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <thread>

#include "client/disk/override_file.h"
#include "client/mirror/mirror_log.h"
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

  void WriteOverride(const std::string& json) const {
    const std::string path = internal::OverridePath(dir_, "/a/");
    std::ofstream(path + ".new") << json;
    std::filesystem::rename(path + ".new", path);
  }

  // Returns once the disk's thread has done all that the mirror has asked for.
  void FlushDisk() {
    done_ = false;
    std::thread writer([this] {
      set_->WriteCopies();
      done_ = true;
    });
    while (!done_) scheduler_->Drain();
    writer.join();
    scheduler_->Drain();
  }

  // Takes all members away, or brings them back.
  void BeginOutage() {
    healthy_load_ = uplinks_->on_load;
    healthy_request_ = uplinks_->on_request;
    RefuseAll();
    if (set_ != nullptr) FailWatch(line(), absl::UnavailableError("gone"));
  }
  void EndOutage() {
    uplinks_->on_load = healthy_load_;
    uplinks_->on_request = healthy_request_;
    if (set_ != nullptr) scheduler_->Advance(absl::Seconds(5));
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
  // Returns the current value, or "error" if it has not opened or a fail-closed policy forbids it.
  std::string Current(const LiveValue& live) {
    if (!live.ok()) return "error";
    if (mirror().policy().rule() != Policy::Rule::kFailClosed) return TextOf((*live)->Current());
    const auto read = (*live)->Read();
    return read.ok() ? TextOf(read->value) : "error";
  }
  // Returns the value that the policy allows with its source, or else the code of the error.
  static std::string ReadOf(const LiveValue& live) {
    if (!live.ok()) return "not open";
    const auto read = (*live)->Read();
    if (!read.ok()) return absl::StatusCodeToString(read.status().code());
    return TextOf(read->value) + " from " + std::string(ToString(read->fresh.source()));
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

 private:
  decltype(ScriptedUplinks::on_load) healthy_load_;
  decltype(ScriptedUplinks::on_request) healthy_request_;
};

}  // namespace holdfast::test
