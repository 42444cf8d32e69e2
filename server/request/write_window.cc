#include "server/request/write_window.h"

#include <algorithm>

namespace holdfast::server {

absl::Duration WriteWindow::ClosedFor(absl::Duration now) const {
  constexpr absl::Duration kPauseMin = absl::Milliseconds(2);
  if (total_bytes_ >= limit_) return absl::InfiniteDuration();
  if (total_bytes_ == small_bytes_ || total_bytes_ + last_bytes_ <= limit_)
    return absl::ZeroDuration();
  // The next write is probably as large as the last. It waits until the links have carried the
  // bytes by which it would exceed the window.
  const double excess =
      static_cast<double>(total_bytes_ + last_bytes_ - limit_) / static_cast<double>(limit_);
  const absl::Duration pause = ended_at_ + excess * allowed_latency_ - now;
  return pause < kPauseMin ? absl::ZeroDuration() : pause;
}

WriteWindow::Flight WriteWindow::Begin(size_t bytes, const Progress& progress) {
  if (progress.now - used_at_ > kMemory) limit_ = kBytesMin;
  total_bytes_ += bytes;
  bytes <= kSmallWriteBytes ? small_bytes_ += bytes : last_bytes_ = bytes;
  return {.bytes = bytes,
          .window_bytes = std::max(bytes, std::min(total_bytes_, limit_)),
          .began = progress};
}

void WriteWindow::End(const Flight& flight, bool succeeded, const Progress& progress,
                      absl::FunctionRef<Route()> route) {
  total_bytes_ -= flight.bytes;
  if (flight.bytes <= kSmallWriteBytes) {
    small_bytes_ -= flight.bytes;
    // One that has passed a larger write says little about how long those take.
    if (total_bytes_ > small_bytes_ && last_bytes_ > kSmallWritesBytes) return;
  } else {
    ended_at_ = progress.now;
  }
  const absl::Duration latency = progress.now - flight.began.now;
  const bool is_window_used = 4 * flight.window_bytes >= limit_;
  if (!is_window_used && latency <= kDelay) return;
  if (is_window_used) used_at_ = progress.now;

  const auto [idle_latency, is_forwarded] = route();
  // A forwarded write crosses two links, and the news of its commit may then wait for the next
  // write to cross one. If other members write too, their writes keep the links busy meanwhile.
  const bool is_lone_member =
      progress.bytes_of_others - flight.began.bytes_of_others < flight.window_bytes / 2;
  const int crossings = !is_lone_member ? 0 : is_forwarded ? 3 : 1;
  // All of window_bytes was committed within `latency`.
  const size_t write_bytes = std::max(flight.bytes, total_bytes_ > small_bytes_ ? last_bytes_ : 0);
  const absl::Duration crossing =
      latency *
      std::min(static_cast<double>(write_bytes) / static_cast<double>(flight.window_bytes), 1.0);
  const absl::Duration delay = std::max(kDelay, idle_latency / 4);  // Longer paths vary more.
  allowed_latency_ = std::min(idle_latency + crossings * crossing, kLatencyMax) + delay;
  // The window doubles while nothing queues, and never grows faster, because a link may deliver a
  // short burst above its rate.
  const double factor = latency < idle_latency + kDelay / 2
                            ? 2
                            : std::min(absl::FDivDuration(allowed_latency_, latency), 2.0);
  const size_t fits = std::clamp(
      static_cast<size_t>(factor * static_cast<double>(flight.window_bytes)), kBytesMin, kBytesMax);
  if (latency > allowed_latency_) {
    limit_ = std::min(limit_, fits);
  } else if (succeeded) {  // A rejection may be quick because it has never left this member.
    limit_ = std::max(limit_, fits);
  }
}

}  // namespace holdfast::server
