// Describes the mirrors of a client, for Client::Dump and Client::Metrics.
#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/mirror/mirror_set.h"

namespace holdfast::internal {

std::string MirrorSet::Dump() const {
  std::string text;
  {
    std::lock_guard lock(told_mutex_);
    text = fmt::format(
        "mirrors of client {} ({}): last endpoint {}, {} connects, {} disconnects{}\n", client_id_,
        options_.name, told_endpoint_, attempts_.load(), breaks_.load(),
        told_why_.ok() ? std::string() : fmt::format("; last error: {}", base::Message(told_why_)));
  }
  for (const auto& [prefix, mirror] : by_prefix_) {
    text += mirror != nullptr
                ? mirror->Dump()
                : fmt::format("prefix {}: never stale, not mirrored\n", base::Printable(prefix));
  }
  return text;
}

std::string MirrorSet::Metrics() const {
  std::string text;
  const auto metric = [&](const char* name, const char* type, const char* help, auto value) {
    text += fmt::format("# HELP holdfast_client_{} {}\n# TYPE holdfast_client_{} {}\n", name, help,
                        name, type);
    for (const auto& [prefix, mirror] : by_prefix_) {
      if (mirror == nullptr) continue;
      text += fmt::format("holdfast_client_{}{{prefix=\"{}\"}} {}\n", name,
                          base::EscapeForLabel(prefix), value(*mirror));
    }
  };
  metric("mirror_age_seconds", "gauge", "Upper bound on the age of the data; -1: unknown.",
         [](const MirrorImpl& m) {
           const absl::Duration age = m.fresh().MaxAge();
           return age == absl::InfiniteDuration() ? -1.0 : absl::ToDoubleSeconds(age);
         });
  metric("mirror_revision", "gauge", "Revision that is served.",
         [](const MirrorImpl& m) { return m.fresh().revision(); });
  metric("mirror_link", "gauge",
         "0 connecting, 1 live, 2 jeopardy, 3 stale, 4 expired, 5 recovering.",
         [](const MirrorImpl& m) { return static_cast<int>(m.link()); });
  metric("mirror_records", "gauge", "Records in memory.",
         [](const MirrorImpl& m) { return m.status().records; });
  metric("mirror_bytes", "gauge", "Bytes of keys and values in memory.",
         [](const MirrorImpl& m) { return m.status().bytes; });
  metric("mirror_superseded", "gauge",
         "1 if the mirror has rejected or not yet accepted a newer revision.",
         [](const MirrorImpl& m) { return m.fresh().superseded() ? 1 : 0; });
  metric("mirror_retry_seconds", "gauge",
         "Time until a rejected update is tried again; -1: there is none, or somebody has to act.",
         [](const MirrorImpl& m) {
           const absl::Duration left = m.rejection_cause().value_or(RejectionCause()).until;
           return left == absl::InfiniteDuration() ? -1.0 : absl::ToDoubleSeconds(left);
         });
  text +=
      "# HELP holdfast_client_mirror_held 1 for the reason why the mirror rejects an update.\n"
      "# TYPE holdfast_client_mirror_held gauge\n";
  for (const auto& [prefix, mirror] : by_prefix_) {
    if (mirror == nullptr) continue;
    const std::optional<RejectionCause> hold = mirror->rejection_cause();
    for (const std::string_view reason : RejectionCause::kReasonNames) {
      text += fmt::format("holdfast_client_mirror_held{{prefix=\"{}\",reason=\"{}\"}} {}\n",
                          base::EscapeForLabel(prefix), reason,
                          hold.has_value() && hold->ReasonName() == reason ? 1 : 0);
    }
  }
  metric("mirror_trial", "gauge", "The rollout whose change the mirror is trying; 0: none.",
         [](const MirrorImpl& m) { return m.trial_id(); });
  metric("mirror_denied", "gauge", "1 if the store denies this client access to the prefix.",
         [](const MirrorImpl& m) { return m.status().denied.ok() ? 0 : 1; });
  metric("mirror_disk_failing", "gauge", "1 if the disk cache is missing or could not be written.",
         [](const MirrorImpl& m) { return m.disk_failing() ? 1 : 0; });
  metric("mirror_updates_total", "counter", "Updates accepted.",
         [](const MirrorImpl& m) { return m.status().updates; });
  metric("mirror_refusals_total", "counter", "Updates rejected.",
         [](const MirrorImpl& m) { return m.status().rejections; });
  metric("mirror_loads_total", "counter", "Full syncs.",
         [](const MirrorImpl& m) { return m.status().loads; });
  metric("mirror_resumes_total", "counter", "Reconnects that resumed without a full sync.",
         [](const MirrorImpl& m) { return m.status().resumes; });
  text += fmt::format(
      "# HELP holdfast_client_mirror_connects_total Connection attempts.\n"
      "# TYPE holdfast_client_mirror_connects_total counter\n"
      "holdfast_client_mirror_connects_total {}\n",
      attempts_.load());
  return text;
}

}  // namespace holdfast::internal
