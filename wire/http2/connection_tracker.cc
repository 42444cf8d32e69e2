#include "wire/http2/connection_tracker.h"

#include <algorithm>
#include <string_view>

#include "base/memory_pressure.h"

namespace holdfast::server {
namespace {

// While the total is over the limit, a connection that holds less than this is still served.
constexpr size_t kModestBytes = size_t{256} << 10;
// Connections that were shed need a moment to release their memory, and each search visits every
// account.
constexpr std::chrono::milliseconds kShedPause{20};

}  // namespace

ConnectionTracker::Account::Account(ConnectionTracker* tracker, RemoteAddress remote,
                                    std::string certificate_name,
                                    std::function<void(Action)> on_action)
    : tracker_(tracker),
      remote_(std::move(remote)),
      certificate_name_(std::move(certificate_name)),
      on_action_(std::move(on_action)) {
  const std::lock_guard lock(tracker_->mutex_);
  number_ = ++tracker_->last_number_;
  tracker_->accounts_[number_] = this;
}

ConnectionTracker::Account::~Account() {
  const std::lock_guard lock(tracker_->mutex_);
  tracker_->accounts_.erase(number_);
  if (tracker_->accounts_.empty()) tracker_->emptied_.notify_all();
}

bool ConnectionTracker::Account::Full() const {
  const size_t weight = weight_.load(std::memory_order_relaxed);
  return weight > tracker_->max_connection_bytes_ ||
         (weight > kModestBytes &&
          tracker_->bytes() > base::MemoryPressure::Usable(tracker_->max_bytes_));
}

void ConnectionTracker::Charge::Set(size_t bytes) {
  const size_t before = std::exchange(bytes_, bytes);
  if (before == bytes) return;
  ConnectionTracker& tracker = *account_->tracker_;
  const size_t max_weight = tracker.max_connection_bytes_ / 4;
  // The arithmetic is unsigned, so a negative difference wraps around and subtracts.
  account_->weight_ += std::min(bytes, max_weight) - std::min(before, max_weight);
  account_->bytes_ += bytes - before;
  tracker.bytes_ += bytes - before;
}

ConnectionTracker::Account* ConnectionTracker::Idlest() {
  const auto still_idle = [this]() -> Account* {
    for (; !idle_.empty(); idle_.pop_back()) {
      const auto& [since, number] = idle_.back();
      const auto it = accounts_.find(number);
      if (it == accounts_.end() || it->second->closed_) continue;
      if (it->second->idle_since_.load() == since) return it->second;
    }
    return nullptr;
  };
  if (Account* const known = still_idle()) return known;
  for (const auto& [number, account] : accounts_) {
    const Clock::time_point since = account->idle_since_;
    if (since != Clock::time_point::max()) idle_.emplace_back(since, number);
  }
  std::sort(idle_.rbegin(), idle_.rend());
  return still_idle();
}

std::optional<ConnectionTracker::Clock::time_point> ConnectionTracker::idle_since() {
  const std::lock_guard lock(mutex_);
  if (Idlest() == nullptr) return std::nullopt;
  return idle_.back().first;
}

bool ConnectionTracker::CloseIdlest() {
  const std::lock_guard lock(mutex_);
  Account* const idlest = Idlest();
  if (idlest == nullptr) return false;
  idlest->SetBusy();  // So that it is not chosen twice.
  idlest->on_action_(Action::kEvictIdle);
  return true;
}

size_t ConnectionTracker::Count() {
  const std::lock_guard lock(mutex_);
  return accounts_.size();
}

void ConnectionTracker::ShedIfOver(Clock::time_point now) {
  const size_t max_bytes = base::MemoryPressure::Usable(max_bytes_);
  if (bytes() <= max_bytes) return;
  const std::lock_guard lock(mutex_);
  if (now < next_shed_) return;
  next_shed_ = now + kShedPause;
  const bool is_over_limit = bytes() > max_bytes_;
  struct Holder {
    Account* account;
    size_t bytes;
    // The total of its address, once all larger connections of that address are closed.
    size_t host_bytes;
  };
  std::vector<Holder> holders;
  for (const auto& [number, account] : accounts_) {
    if (!account->closed_) holders.push_back({account, account->bytes_, 0});
  }
  std::sort(holders.begin(), holders.end(),
            [](const Holder& a, const Holder& b) { return a.bytes < b.bytes; });
  std::unordered_map<std::string_view, size_t> by_host;
  size_t held = 0;
  for (Holder& holder : holders) {
    holder.host_bytes = by_host[holder.account->remote_.host] += holder.bytes;
    held += holder.bytes;
  }
  std::sort(holders.begin(), holders.end(),
            [](const Holder& a, const Holder& b) { return a.host_bytes > b.host_bytes; });
  const Account* const largest =
      holders.empty() ? nullptr : std::ranges::max(holders, {}, &Holder::bytes).account;
  for (const Holder& holder : holders) {
    if (held <= max_bytes - max_bytes / 4) break;
    // Memory pressure alone spares small connections, and one with a large response that it would
    // only ask for again.
    const bool is_spared = holder.bytes <= kModestBytes || holder.account == largest;
    if (is_spared && (!is_over_limit || held <= max_bytes_ - max_bytes_ / 4)) continue;
    held -= holder.bytes;
    holder.account->SetClosed();
    holder.account->on_action_(Action::kShed);
  }
}

void ConnectionTracker::Broadcast(Action action) {
  const std::lock_guard lock(mutex_);
  for (const auto& [number, account] : accounts_) account->on_action_(action);
}

bool ConnectionTracker::AwaitEmpty(std::chrono::milliseconds timeout) {
  std::unique_lock lock(mutex_);
  return emptied_.wait_for(lock, timeout, [this] { return accounts_.empty(); });
}

}  // namespace holdfast::server
