#include "wire/link/call.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/check.h"
#include "base/strings.h"
#include "wire/link/limits.h"

namespace holdfast::server {

// --- writing ---

void PeerLink::Call::Queue(std::string message) {
  if (over_ || writes_done_) return;
  if (!begun_) return early_.push_back(std::move(message));
  link_->dialect_->Write(number_, std::move(message));
}

void PeerLink::Call::QueueFinish(const absl::Status& status) {
  if (over_ || std::exchange(writes_done_, true)) return;
  if (begun_) link_->dialect_->Finish(number_, status);
  if (ours_) return;
  DropInput();
  End(status);
}

size_t PeerLink::Call::Unsent() const {
  if (over_) return 0;
  if (begun_) return link_->dialect_->unsent(number_);
  size_t bytes = 0;
  for (const std::string& message : early_) bytes += kMessagePrefixBytes + message.size();
  return bytes;
}

bool PeerLink::Call::Write(std::string message) {
  const Lock lock(link_->mutex_);
  Queue(std::move(message));
  link_->Flush();
  return !over_;
}

bool PeerLink::Call::WriteAndWait(std::string message) {
  Write(std::move(message));
  Lock lock(link_->mutex_);
  link_->changed_.Wait(&lock, [this] { return Unsent() == 0; });
  return !over_;
}

void PeerLink::Call::WriteLast(std::string message) {
  const Lock lock(link_->mutex_);
  Queue(std::move(message));
  QueueFinish(absl::OkStatus());
  link_->Flush();
}

size_t PeerLink::Call::unsent() const {
  const Lock lock(link_->mutex_);
  return Unsent();
}

void PeerLink::Call::Finish(const absl::Status& status) {
  const Lock lock(link_->mutex_);
  QueueFinish(status);
  link_->Flush();
}

// --- reading ---

// Each message is validated on arrival, because the call may have ended with OK by the time that it
// is read.
void PeerLink::Call::OnData(std::string_view bytes) {
  in_.Add(bytes);
  uncredited_ += bytes.size();
  while (true) {
    const absl::StatusOr<size_t> next = in_.NextBytes();
    if (!next.ok()) return BreakOff(next.status());
    if (*next == 0) break;
    unread_.emplace_back(in_.Take().value());
    unread_bytes_ += *next;
    had_message_ = true;
  }
  in_.Shrink();
  OpenWindow();
  if (HasMessage()) MarkDue();
}

void PeerLink::Call::OnWritesDone() {
  reads_done_ = true;
  if (in_.waiting() > 0) BreakOff(absl::InternalError("the last message is truncated"));
}

// Only complete, unread messages apply backpressure, because a single message may be larger than
// the window.
void PeerLink::Call::OpenWindow() {
  if (over_) return;
  const size_t withheld = HasMessage() ? std::min(uncredited_, unread_bytes_ + in_.waiting()) : 0;
  link_->dialect_->Consume(number_, std::exchange(uncredited_, withheld) - withheld);
}

std::string PeerLink::Call::TakeMessage() {
  std::string message = std::move(unread_.front());
  unread_.pop_front();
  unread_bytes_ -= kMessagePrefixBytes + message.size();
  OpenWindow();
  return message;
}

void PeerLink::Call::DropInput() {
  std::exchange(in_, MessageReader(0, false));  // An assignment would keep the memory.
  unread_.clear();
  unread_bytes_ = 0;
}

std::optional<std::string> PeerLink::Call::Read() {
  Lock lock(link_->mutex_);
  link_->changed_.Wait(&lock, [this] { return HasMessage() || reads_done_ || over_; });
  if (!HasMessage()) return std::nullopt;
  std::string message = TakeMessage();
  link_->Flush();
  return message;
}

void PeerLink::Call::Listen(Listener listener) {
  Lock lock(link_->mutex_);
  CHECK(listener_ == nullptr);
  listener_ = std::make_unique<Listener>(std::move(listener));
  if (!over_ && !HasMessage()) return;
  MarkDue();
  if (!link_->WantTending()) link_->Deliver(lock);
}

void PeerLink::Call::MarkDue() {
  if ((listener_ == nullptr && handler_ == nullptr) || std::exchange(due_, true)) return;
  link_->due_.push_back(shared_from_this());
  link_->WantTending();
}

void PeerLink::Call::Deliver(Lock& lock) {
  if (const auto handler = std::exchange(handler_, nullptr); handler != nullptr && !over_) {
    lock.unlock();
    handler(shared_from_this());
    lock.lock();
  }
  due_ = false;
  Listener* const listener = listener_.get();
  if (listener == nullptr) return;
  std::vector<std::string> messages;
  while (listener->on_messages != nullptr && HasMessage()) messages.push_back(TakeMessage());
  std::unique_ptr<Listener> last = over_ ? std::move(listener_) : nullptr;
  const absl::Status status = status_;
  lock.unlock();
  if (!messages.empty()) listener->on_messages(std::move(messages));
  if (last != nullptr && last->on_end != nullptr) last->on_end(status);
  last.reset();
  lock.lock();
}

// --- begin and end ---

void PeerLink::Call::Begin() {
  const absl::StatusOr<uint32_t> number = link_->dialect_->Open(path_, timeout_);
  if (!number.ok()) return End(number.status());
  number_ = *number;
  begun_ = true;
  for (std::string& message : std::exchange(early_, {})) {
    link_->dialect_->Write(number_, std::move(message));
  }
  if (writes_done_) link_->dialect_->Finish(number_, absl::OkStatus());
}

void PeerLink::Call::Accept(uint32_t number, std::function<void(const LinkCallRef&)> handler) {
  ours_ = false;
  begun_ = true;
  number_ = number;
  handler_ = std::move(handler);
  MarkDue();
}

void PeerLink::Call::End(const absl::Status& status) {
  if (std::exchange(over_, true)) return;
  status_ = status;
  std::erase(link_->calls_, shared_from_this());
  link_->changed_.SignalAll();
  MarkDue();
}

void PeerLink::Call::BreakOff(const absl::Status& why) {
  DropInput();
  if (begun_ && !over_) link_->dialect_->Cancel(number_, base::Message(why));
  End(why);
}

void PeerLink::Call::Cancel(const absl::Status& why) {
  const Lock lock(link_->mutex_);
  BreakOff(why);
  link_->Flush();
}

void PeerLink::Call::CheckDeadline(SteadyTime now) {
  if (!since_.has_value()) since_ = now;
  if (!ours_ && !had_message_ && now - *since_ >= LinkLimits::kFirstMessage) {
    return BreakOff(absl::DeadlineExceededError("a call was opened, but no message arrived"));
  }
  // The callee enforces no other deadline. Either the caller cancels the call, or the connection
  // times out.
  if (!ours_ || absl::FromChrono(now - *since_) < timeout_) return;
  BreakOff(absl::DeadlineExceededError(
      fmt::format("no answer within {}", absl::FormatDuration(timeout_))));
}

absl::Status PeerLink::Call::Wait() {
  Lock lock(link_->mutex_);
  link_->changed_.Wait(&lock, [this] { return over_; });
  return status_;
}

bool PeerLink::Call::over() const {
  const Lock lock(link_->mutex_);
  return over_;
}

bool PeerLink::Call::sent() const {
  const Lock lock(link_->mutex_);
  return begun_;
}

std::optional<absl::Duration> PeerLink::Call::round_trip() const {
  const Lock lock(link_->mutex_);
  if (link_->round_trips_.empty()) return std::nullopt;
  return absl::FromChrono(std::ranges::min(link_->round_trips_));
}

void PeerLink::Call::Vouch(NodeId member) {
  const Lock lock(link_->mutex_);
  member_ = member;
}

}  // namespace holdfast::server
