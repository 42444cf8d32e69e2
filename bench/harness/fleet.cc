#include "bench/harness/fleet.h"

#include <sys/epoll.h>

#include <algorithm>
#include <array>
#include <future>

#include "base/check.h"
#include "bench/cluster/monotonic.h"

namespace holdfast::bench {
namespace {

constexpr int kFleetBatch = 512;
constexpr int kHandshakeBatch = 16;
constexpr absl::Duration kFleetPoll = absl::Milliseconds(100);
constexpr absl::Duration kFleetLeavesWithin = absl::Seconds(5);

absl::Duration FleetNow() { return absl::Nanoseconds(MonotonicNs()); }

}  // namespace

Fleet::Fleet(FleetContext& context, uint32_t size)
    : context_(context), due_(size, absl::InfiniteDuration()) {
  context.poller = base::OwnedFd(epoll_create1(EPOLL_CLOEXEC));
  CHECK(context.poller.valid());
  for (uint32_t number = 0; number < size; ++number) {
    clients_.emplace_back(context, number);
    Step(number, 0);
  }
}

Fleet::~Fleet() {
  for (uint32_t number = 0; number < clients_.size(); ++number) {
    clients_[number].Leave();
    Step(number, 0);
  }
  RunUntil([this, until = FleetNow() + kFleetLeavesWithin] {
    return FleetNow() > until || std::ranges::none_of(clients_, &FleetClient::is_connected);
  });
}

void Fleet::Step(uint32_t number, uint32_t events) {
  const absl::Duration due = clients_[number].Step(events);
  if (due >= due_[number]) return;
  due_[number] = due;
  timers_.emplace(due, number);
}

void Fleet::RunTimers() {
  for (int i = 0; i < kFleetBatch && !timers_.empty() && timers_.top().first <= FleetNow(); ++i) {
    const auto [due, number] = timers_.top();
    timers_.pop();
    if (due != due_[number]) continue;
    due_[number] = absl::InfiniteDuration();
    clients_[number].is_connected() ? Step(number, 0) : connecting_.push_back(number);
  }
}

void Fleet::RunQueued() {
  for (int i = 0; i < kHandshakeBatch; ++i) {
    if (!handshakes_.empty()) {
      Step(handshakes_.front().first, handshakes_.front().second);
      handshakes_.pop_front();
    } else if (!connecting_.empty()) {
      Step(connecting_.front(), 0);
      connecting_.pop_front();
    }
  }
}

void Fleet::RunUntil(const std::function<bool()>& is_done) {
  while (!is_done()) {
    for (const absl::Duration until = FleetNow() + kFleetPoll; FleetNow() < until;) {
      RunTimers();
      RunQueued();
      absl::Duration next = timers_.empty() ? until : std::min(until, timers_.top().first);
      if (!handshakes_.empty() || !connecting_.empty()) next = FleetNow();
      const int64_t wait_ms =
          absl::ToInt64Milliseconds(absl::Ceil(next - FleetNow(), absl::Milliseconds(1)));
      std::array<epoll_event, size_t{4} * kFleetBatch> events;
      const int ready = epoll_wait(context_.poller.get(), events.data(), events.size(),
                                   std::max(0, static_cast<int>(wait_ms)));
      for (int i = 0; i < ready; ++i) {
        const uint32_t number = events[i].data.u32;
        const uint32_t flags = events[i].events;
        if (clients_[number].is_in_handshake()) {
          handshakes_.emplace_back(number, flags);
        } else {
          Step(number, flags);
        }
      }
    }
  }
}

absl::Status Fleet::RunDuring(const std::function<absl::Status()>& task) {
  std::future<absl::Status> result = std::async(std::launch::async, task);
  RunUntil([&] { return result.wait_for(std::chrono::seconds(0)) == std::future_status::ready; });
  return result.get();
}

size_t Fleet::CountFresh(int64_t revision) const {
  return std::ranges::count_if(clients_, [revision, now = FleetNow()](const FleetClient& client) {
    return client.IsFresh(revision, now);
  });
}

}  // namespace holdfast::bench
