#include "wire/link/call.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/check.h"
#include "base/strings.h"
#include "wire/link/limits.h"

namespace holdfast::server {

// --- writing ---

void PeerConnection::Call::Queue(std::string message) {
  if (ended_ || writes_done_) return;
  if (!begun_) return early_messages_.push_back(std::move(message));
  connection_->codec_->Write(number_, std::move(message));
}

void PeerConnection::Call::QueueFinish(const absl::Status& status) {
  if (ended_ || std::exchange(writes_done_, true)) return;
  if (begun_) connection_->codec_->Finish(number_, status);
  if (outgoing_) return;
  DropInput();
  End(status);
}

size_t PeerConnection::Call::Unsent() const {
  if (ended_) return 0;
  if (begun_) return connection_->codec_->unsent(number_);
  size_t bytes = 0;
  for (const std::string& message : early_messages_) bytes += kMessagePrefixBytes + message.size();
  return bytes;
}

bool PeerConnection::Call::Write(std::string message) {
  const Lock lock(connection_->mutex_);
  Queue(std::move(message));
  connection_->Flush();
  return !ended_;
}

bool PeerConnection::Call::WriteAndWait(std::string message) {
  Write(std::move(message));
  Lock lock(connection_->mutex_);
  connection_->changed_.Wait(&lock, [this] { return Unsent() == 0; });
  return !ended_;
}

void PeerConnection::Call::WriteLast(std::string message) {
  const Lock lock(connection_->mutex_);
  Queue(std::move(message));
  QueueFinish(absl::OkStatus());
  connection_->Flush();
}

size_t PeerConnection::Call::unsent() const {
  const Lock lock(connection_->mutex_);
  return Unsent();
}

void PeerConnection::Call::Finish(const absl::Status& status) {
  const Lock lock(connection_->mutex_);
  QueueFinish(status);
  connection_->Flush();
}

// --- reading ---

// Each message is validated on arrival, because the call may have ended with OK by the time that it
// is read.
void PeerConnection::Call::OnData(std::string_view bytes) {
  in_.Add(bytes);
  uncredited_ += bytes.size();
  while (true) {
    const absl::StatusOr<size_t> next = in_.NextMessageBytes();
    if (!next.ok()) return Abort(next.status());
    if (*next == 0) break;
    unread_.emplace_back(in_.Take().value());
    unread_bytes_ += *next;
    had_message_ = true;
  }
  in_.Shrink();
  OpenWindow();
  if (HasMessage()) ScheduleDelivery();
}

void PeerConnection::Call::OnWritesDone() {
  reads_done_ = true;
  if (in_.pending_bytes() > 0) Abort(absl::InternalError("the last message is truncated"));
}

// Only complete, unread messages apply backpressure, because a single message may be larger than
// the window.
void PeerConnection::Call::OpenWindow() {
  if (ended_) return;
  const size_t withheld =
      HasMessage() ? std::min(uncredited_, unread_bytes_ + in_.pending_bytes()) : 0;
  connection_->codec_->Consume(number_, std::exchange(uncredited_, withheld) - withheld);
}

std::string PeerConnection::Call::TakeMessage() {
  std::string message = std::move(unread_.front());
  unread_.pop_front();
  unread_bytes_ -= kMessagePrefixBytes + message.size();
  OpenWindow();
  return message;
}

void PeerConnection::Call::DropInput() {
  std::exchange(in_, MessageReader(0, false));  // An assignment would keep the memory.
  unread_.clear();
  unread_bytes_ = 0;
}

std::optional<std::string> PeerConnection::Call::Read() {
  Lock lock(connection_->mutex_);
  connection_->changed_.Wait(&lock, [this] { return HasMessage() || reads_done_ || ended_; });
  if (!HasMessage()) return std::nullopt;
  std::string message = TakeMessage();
  connection_->Flush();
  return message;
}

void PeerConnection::Call::Listen(Listener listener) {
  Lock lock(connection_->mutex_);
  CHECK(listener_ == nullptr);
  listener_ = std::make_unique<Listener>(std::move(listener));
  if (!ended_ && !HasMessage()) return;
  ScheduleDelivery();
  if (!connection_->ScheduleProcess()) connection_->Deliver(lock);
}

void PeerConnection::Call::ScheduleDelivery() {
  if ((listener_ == nullptr && handler_ == nullptr) || std::exchange(delivery_due_, true)) return;
  connection_->calls_with_events_.push_back(shared_from_this());
  connection_->ScheduleProcess();
}

void PeerConnection::Call::Deliver(Lock& lock) {
  if (const auto handler = std::exchange(handler_, nullptr); handler != nullptr && !ended_) {
    lock.unlock();
    handler(shared_from_this());
    lock.lock();
  }
  delivery_due_ = false;
  Listener* const listener = listener_.get();
  if (listener == nullptr) return;
  std::vector<std::string> messages;
  while (listener->on_messages != nullptr && HasMessage()) messages.push_back(TakeMessage());
  std::unique_ptr<Listener> last = ended_ ? std::move(listener_) : nullptr;
  const absl::Status status = status_;
  lock.unlock();
  if (!messages.empty()) listener->on_messages(std::move(messages));
  if (last != nullptr && last->on_end != nullptr) last->on_end(status);
  last.reset();
  lock.lock();
}

// --- begin and end ---

void PeerConnection::Call::Begin() {
  const absl::StatusOr<uint32_t> number = connection_->codec_->Open(path_, timeout_);
  if (!number.ok()) return End(number.status());
  number_ = *number;
  begun_ = true;
  for (std::string& message : std::exchange(early_messages_, {})) {
    connection_->codec_->Write(number_, std::move(message));
  }
  if (writes_done_) connection_->codec_->Finish(number_, absl::OkStatus());
}

void PeerConnection::Call::Accept(uint32_t number,
                                  std::function<void(const PeerCallRef&)> handler) {
  outgoing_ = false;
  begun_ = true;
  number_ = number;
  handler_ = std::move(handler);
  ScheduleDelivery();
}

void PeerConnection::Call::End(const absl::Status& status) {
  if (std::exchange(ended_, true)) return;
  status_ = status;
  std::erase(connection_->calls_, shared_from_this());
  connection_->changed_.SignalAll();
  ScheduleDelivery();
}

void PeerConnection::Call::Abort(const absl::Status& why) {
  DropInput();
  if (begun_ && !ended_) connection_->codec_->Cancel(number_, base::Message(why));
  End(why);
}

void PeerConnection::Call::Cancel(const absl::Status& why) {
  const Lock lock(connection_->mutex_);
  Abort(why);
  connection_->Flush();
}

void PeerConnection::Call::CheckDeadline(SteadyTime now) {
  if (!since_.has_value()) since_ = now;
  if (!outgoing_ && !had_message_ && now - *since_ >= PeerLimits::kFirstMessageTimeout) {
    return Abort(absl::DeadlineExceededError("a call was opened, but no message arrived"));
  }
  // The callee enforces no other deadline. Either the caller cancels the call, or the connection
  // times out.
  if (!outgoing_ || absl::FromChrono(now - *since_) < timeout_) return;
  Abort(absl::DeadlineExceededError(
      fmt::format("no answer within {}", absl::FormatDuration(timeout_))));
}

absl::Status PeerConnection::Call::Wait() {
  Lock lock(connection_->mutex_);
  connection_->changed_.Wait(&lock, [this] { return ended_; });
  return status_;
}

bool PeerConnection::Call::ended() const {
  const Lock lock(connection_->mutex_);
  return ended_;
}

bool PeerConnection::Call::sent() const {
  const Lock lock(connection_->mutex_);
  return begun_;
}

std::optional<absl::Duration> PeerConnection::Call::round_trip() const {
  const Lock lock(connection_->mutex_);
  if (connection_->round_trips_.empty()) return std::nullopt;
  return absl::FromChrono(std::ranges::min(connection_->round_trips_));
}

void PeerConnection::Call::IdentifyMember(NodeId member) {
  const Lock lock(connection_->mutex_);
  member_ = member;
}

}  // namespace holdfast::server
