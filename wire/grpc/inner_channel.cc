#include "wire/grpc/inner_channel.h"

#include <utility>

namespace holdfast::server {

InnerChannel::InnerChannel(std::shared_ptr<grpc::Channel> channel) : channel_(std::move(channel)) {
  ticket_ = Ticket(calls_.get(), [calls = calls_](const void*) {
    const std::lock_guard lock(calls->mutex);
    calls->all_over = true;
    calls->over.notify_all();
  });
}

InnerChannel::Entry::Entry(InnerChannel* owner)
    : owner_(owner), entered_([owner] {
        const std::lock_guard lock(owner->mutex_);
        if (owner->closed_) return false;
        ++owner->inside_;
        return true;
      }()) {}

InnerChannel::Entry::~Entry() {
  if (!entered_) return;
  const std::lock_guard lock(owner_->mutex_);
  if (--owner_->inside_ == 0) owner_->left_.notify_all();
}

void InnerChannel::Close() {
  std::unique_lock lock(mutex_);
  closed_ = true;
  left_.wait(lock, [this] { return inside_ == 0; });
}

bool InnerChannel::AwaitCalls(std::chrono::milliseconds at_most) {
  {
    const std::lock_guard lock(mutex_);
    ticket_.reset();
  }
  std::unique_lock lock(calls_->mutex);
  return calls_->over.wait_for(lock, at_most, [this] { return calls_->all_over; });
}

}  // namespace holdfast::server
