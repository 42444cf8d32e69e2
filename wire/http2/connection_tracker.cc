#include "wire/http2/connection_tracker.h"

#include <algorithm>
#include <string_view>

namespace holdfast::server {
namespace {

// While the total is over the limit, a connection that holds less than this is still served.
constexpr size_t kModestBytes = size_t{256} << 10;
// Connections that were shed need a moment to release their memory, and each search visits every
// account.
constexpr std::chrono::milliseconds kShedPause{20};

}  // namespace

Ledger::Account::Account(Ledger* ledger, Remote remote, std::string certificate_name,
                         std::function<void(Order)> obey)
    : ledger_(ledger),
      remote_(std::move(remote)),
      certificate_name_(std::move(certificate_name)),
      obey_(std::move(obey)) {
  const std::lock_guard lock(ledger_->mutex_);
  number_ = ++ledger_->last_number_;
  ledger_->accounts_[number_] = this;
}

Ledger::Account::~Account() {
  const std::lock_guard lock(ledger_->mutex_);
  ledger_->accounts_.erase(number_);
  if (ledger_->accounts_.empty()) ledger_->none_.notify_all();
}

bool Ledger::Account::Full() const {
  const size_t weight = weight_.load(std::memory_order_relaxed);
  return weight > ledger_->max_connection_bytes_ ||
         (weight > kModestBytes && ledger_->bytes() > ledger_->max_bytes_);
}

void Ledger::Charge::Set(size_t bytes) {
  const size_t before = std::exchange(bytes_, bytes);
  if (before == bytes) return;
  Ledger& ledger = *account_->ledger_;
  const size_t most = ledger.max_connection_bytes_ / 4;
  // The arithmetic is unsigned, so a negative difference wraps around and subtracts.
  account_->weight_ += std::min(bytes, most) - std::min(before, most);
  account_->bytes_ += bytes - before;
  ledger.bytes_ += bytes - before;
}

Ledger::Account* Ledger::Idlest() {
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

std::optional<Ledger::Clock::time_point> Ledger::idle_since() {
  const std::lock_guard lock(mutex_);
  if (Idlest() == nullptr) return std::nullopt;
  return idle_.back().first;
}

bool Ledger::CloseIdlest() {
  const std::lock_guard lock(mutex_);
  Account* const idlest = Idlest();
  if (idlest == nullptr) return false;
  idlest->SetBusy();  // So that it is not chosen twice.
  idlest->obey_(Order::kMakeRoom);
  return true;
}

size_t Ledger::Count() {
  const std::lock_guard lock(mutex_);
  return accounts_.size();
}

void Ledger::ShedIfOver(Clock::time_point now) {
  if (bytes() <= max_bytes_) return;
  const std::lock_guard lock(mutex_);
  if (now < next_shed_) return;
  next_shed_ = now + kShedPause;
  struct Holder {
    Account* account;
    size_t bytes;
    // The total of its address, once all larger connections of that address are closed.
    size_t of_its_host;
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
    holder.of_its_host = by_host[holder.account->remote_.host] += holder.bytes;
    held += holder.bytes;
  }
  std::sort(holders.begin(), holders.end(),
            [](const Holder& a, const Holder& b) { return a.of_its_host > b.of_its_host; });
  for (const Holder& holder : holders) {
    if (held <= max_bytes_ - max_bytes_ / 4) break;
    held -= holder.bytes;
    holder.account->SetClosed();
    holder.account->obey_(Order::kShed);
  }
}

void Ledger::TellAll(Order order) {
  const std::lock_guard lock(mutex_);
  for (const auto& [number, account] : accounts_) account->obey_(order);
}

bool Ledger::AwaitNone(std::chrono::milliseconds at_most) {
  std::unique_lock lock(mutex_);
  return none_.wait_for(lock, at_most, [this] { return accounts_.empty(); });
}

}  // namespace holdfast::server
