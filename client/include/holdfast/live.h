// A typed value that is always there: parsed once per change, read without waiting.
//
// Give it a default, which it has whenever its key is absent, so that it also opens on a new
// machine.
//
//   auto limits = *client->Open<Limits>("/config/edge/limits", ParseLimits, {.max_rps = 100});
//   if ((*limits)->max_rps < rps) Shed();   // store up or down: the same line, the same cost
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "holdfast/freshness.h"
#include "holdfast/types.h"

namespace holdfast {

namespace internal {

// Live<T> without its type.
// Threads: all methods from any thread.
class LiveCore {
 public:
  using Any = std::shared_ptr<const void>;
  struct Aged {
    Any value;
    Freshness fresh;
    uint64_t incarnation = 0;
  };
  virtual ~LiveCore() = default;
  // Wait-free; never null.
  virtual Any Current() const = 0;
  virtual absl::StatusOr<Aged> Read() const = 0;
  virtual Freshness fresh() const = 0;
  virtual void OnChange(absl::AnyInvocable<void(Any)> changed) = 0;
};

}  // namespace internal

// Threads: all methods from any thread. Cheap to copy. Must not outlive the Client.
template <class T>
class Live {
 public:
  // Returns what Get() does, or the last value if that fails. It never waits, and is never null.
  // REQUIRES: the policy is not fail-closed. There it ends the process, because it cannot fail.
  std::shared_ptr<const T> operator*() const {
    return std::static_pointer_cast<const T>(core_->Current());
  }
  // Reads the key as Mirror::Get does, and has its errors. While the key is absent, it returns the
  // default, or without one the last valid value, which has no age. A fail-open policy prefers its
  // own defaults to such a value, and a fail-closed one returns NOT_FOUND in any case.
  absl::StatusOr<std::shared_ptr<const T>> Get() const {
    absl::StatusOr<internal::LiveCore::Aged> now = core_->Read();
    if (!now.ok()) return now.status();
    return std::static_pointer_cast<const T>(std::move(now->value));
  }
  // As Get(), with the age that this very value has:
  //   if (auto now = limits.Read(); now.ok() && now->fresh.MaxAge() < absl::Minutes(5)) ...
  Result<std::shared_ptr<const T>> Read() const {
    absl::StatusOr<internal::LiveCore::Aged> now = core_->Read();
    if (!now.ok()) return now.status();
    return holdfast::Read<std::shared_ptr<const T>>{
        std::static_pointer_cast<const T>(std::move(now->value)), std::move(now->fresh),
        now->incarnation};
  }
  // The age of the value, which is unknown while the key is absent. Where value and age must belong
  // together, use Read().
  Freshness fresh() const { return core_->fresh(); }
  // `changed` runs after each new value, on the client's own thread, and must not block.
  void OnChange(absl::AnyInvocable<void(std::shared_ptr<const T>)> changed) {
    core_->OnChange([changed = std::move(changed)](internal::LiveCore::Any value) mutable {
      changed(std::static_pointer_cast<const T>(std::move(value)));
    });
  }

 private:
  friend class Client;
  explicit Live(std::shared_ptr<internal::LiveCore> core) : core_(std::move(core)) {}
  std::shared_ptr<internal::LiveCore> core_;
};

}  // namespace holdfast
