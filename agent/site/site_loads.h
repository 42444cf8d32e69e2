// Rations the loads of a site agent's callers as a member does (Site S6), so that a crowd of new
// machines delays neither each other's accounts nor the running mirrors.
//
// This class is thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>

#include "absl/time/time.h"
#include "base/runtime.h"
#include "wire/load_admission.h"

namespace holdfast::agent {

class SiteLoads {
 public:
  explicit SiteLoads(base::Runtime* runtime)
      : runtime_(*runtime), admission_({}, runtime->Random()) {}

  // Both return nullopt if the load may begin, and otherwise for how long its caller is to stay
  // away. A full sync keeps its place until `place` is destroyed.
  std::optional<absl::Duration> AdmitResume() {
    const std::lock_guard lock(mutex_);
    return admission_.AdmitResume(runtime_.Now());
  }
  std::optional<absl::Duration> AdmitFullSync(server::LoadClass load_class, uint64_t bytes,
                                              std::shared_ptr<const void>* place) {
    const std::lock_guard lock(mutex_);
    const auto refusal = admission_.AdmitSnapshot(load_class, bytes, runtime_.Now());
    if (refusal.has_value()) return refusal;
    *place = {this, [this, load_class](const void*) {
                const std::lock_guard leaving(mutex_);
                admission_.LeaveSnapshot(load_class);
              }};
    return std::nullopt;
  }
  // Returns how long a full sync has to wait before it sends so many bytes.
  absl::Duration ReserveBytes(server::LoadClass load_class, uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    return admission_.Send(load_class, bytes, runtime_.Now());
  }

 private:
  base::Runtime& runtime_;
  std::mutex mutex_;
  server::LoadAdmission admission_;
};

}  // namespace holdfast::agent
