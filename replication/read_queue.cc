#include "replication/read_queue.h"

#include <iterator>
#include <utility>

namespace holdfast::raft {
namespace {

constexpr int64_t kExpiryEveryNs = 50'000'000;

void MoveInto(std::vector<ReadWaiter>& to, std::vector<ReadWaiter>& from) {
  std::move(from.begin(), from.end(), std::back_inserter(to));
  from.clear();
}

void Fail(std::vector<ReadWaiter>& waiters, const absl::Status& why) {
  for (ReadWaiter& waiter : std::exchange(waiters, {})) std::move(waiter.done)(why);
}

}  // namespace

std::optional<uint64_t> ReadQueue::Ask(int64_t now_ns) {
  const bool overdue = !asked_.empty() && now_ns - last_asked_ns_ >= ask_again_ns_;
  if (waiting_.empty() && !overdue) return std::nullopt;
  const uint64_t id = NextId();
  last_asked_ns_ = now_ns;
  if (!waiting_.empty()) asked_.emplace(id, std::exchange(waiting_, {}));
  return id;
}

void ReadQueue::Grant(uint64_t id, Index index) {
  // A question that was asked after a read began serves that read, so this serves all earlier ones.
  while (!asked_.empty() && asked_.begin()->first <= id) {
    granted_.emplace(index, std::move(asked_.extract(asked_.begin()).mapped()));
  }
}

void ReadQueue::AskAgain(uint64_t id) {
  auto node = asked_.extract(id);
  if (!node.empty()) MoveInto(waiting_, node.mapped());
}

void ReadQueue::AskAgainAbove(Index commit) {
  for (auto it = granted_.upper_bound(commit); it != granted_.end(); it = granted_.erase(it)) {
    MoveInto(waiting_, it->second);
  }
}

void ReadQueue::OnApplied(Index applied) {
  while (!granted_.empty() && granted_.begin()->first <= applied) {
    auto node = granted_.extract(granted_.begin());
    for (ReadWaiter& waiter : node.mapped()) std::move(waiter.done)(applied);
  }
}

void ReadQueue::ExpireIn(std::vector<ReadWaiter>& waiters, int64_t now_ns) {
  std::vector<ReadWaiter> still;
  for (ReadWaiter& waiter : std::exchange(waiters, {})) {
    if (waiter.deadline_ns <= now_ns) {
      std::move(waiter.done)(absl::DeadlineExceededError("the read waited too long"));
    } else {
      still.push_back(std::move(waiter));
    }
  }
  waiters = std::move(still);
}

void ReadQueue::Expire(int64_t now_ns) {
  if (now_ns < next_expiry_ns_) return;
  next_expiry_ns_ = now_ns + kExpiryEveryNs;
  for (auto& [id, waiters] : asked_) ExpireIn(waiters, now_ns);
  std::erase_if(asked_, [](const auto& asked) { return asked.second.empty(); });
  ExpireIn(waiting_, now_ns);
  for (auto& [index, waiters] : granted_) ExpireIn(waiters, now_ns);
}

void ReadQueue::Refuse(const absl::Status& why) {
  Fail(waiting_, why);
  for (auto& [id, waiters] : std::exchange(asked_, {})) Fail(waiters, why);
}

void ReadQueue::RefuseAll(const absl::Status& why) {
  Refuse(why);
  for (auto& [index, waiters] : std::exchange(granted_, {})) Fail(waiters, why);
}

}  // namespace holdfast::raft
