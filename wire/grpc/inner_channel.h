// The way from this process to its own gRPC server, and an orderly end of it.
//
// gRPC 1.51 begins a call on an in-process channel inside the server itself: begun while that
// server shuts down, the call jumps to where nothing is any more. And calls of this kind that are
// under way are broken off as soon as the shutdown begins. So whoever stops the server lets them
// finish, then closes this, then shuts the server down, then waits until nothing of a call is left.
//
//   caller   const InnerChannel::Entry entry = channel->Enter();
//            if (!entry) return refuse("the server stops");
//            call->ticket = entry.ticket();  ... begin the call on entry.channel() ...
//   stop     channel->Close();  server->Shutdown(...);  channel->AwaitCalls(...);
//
// Threads: all methods from any thread; an Entry on one.
#pragma once

#include <chrono>
#include <condition_variable>
#include <memory>
#include <mutex>

namespace grpc {
class Channel;
}

namespace holdfast::server {

class InnerChannel {
 public:
  // Kept by a call until its ClientContext is gone: declare it before that. The last reference to a
  // channel must not go on a thread of gRPC's, which may then wait for itself.
  using Ticket = std::shared_ptr<const void>;

  // Not copied, not kept: for the lines in which a call is begun.
  class Entry {
   public:
    ~Entry();
    Entry(const Entry&) = delete;
    Entry& operator=(const Entry&) = delete;
    // False: closed. Nothing may be begun.
    explicit operator bool() const { return entered_; }
    const std::shared_ptr<grpc::Channel>& channel() const { return owner_->channel_; }
    Ticket ticket() const { return owner_->ticket_; }

   private:
    friend class InnerChannel;
    explicit Entry(InnerChannel* owner);
    InnerChannel* const owner_;
    const bool entered_;
  };

  explicit InnerChannel(std::shared_ptr<grpc::Channel> channel);
  InnerChannel(const InnerChannel&) = delete;
  InnerChannel& operator=(const InnerChannel&) = delete;

  Entry Enter() { return Entry(this); }
  // To make stubs of. Whoever uses them enters first.
  const std::shared_ptr<grpc::Channel>& channel() const { return channel_; }

  // No call is begun after it returns. Waits for those that are being begun, which never block.
  // Idempotent. Not with an Entry in hand.
  void Close();
  // After Close and the server's shutdown: until all calls are over. False: some are not in time.
  bool AwaitCalls(std::chrono::milliseconds at_most);

 private:
  // Outlives the channel with the last ticket.
  struct Calls {
    std::mutex mutex;
    std::condition_variable over;
    bool all_over = false;
  };

  const std::shared_ptr<grpc::Channel> channel_;
  const std::shared_ptr<Calls> calls_ = std::make_shared<Calls>();
  Ticket ticket_;  // the last copy to go tells `calls_`; changed when nobody can enter any more
  std::mutex mutex_;
  std::condition_variable left_;
  int inside_ = 0;
  bool closed_ = false;
};

}  // namespace holdfast::server
