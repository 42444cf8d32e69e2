// Tracks the memory use and idle time of all connections of a port, and enforces the limits that no
// connection can enforce by itself (Wire W4).
//
// Each connection has an Account, and everything that holds memory for the connection has a Charge
// on that account. An account lives until the last call of its connection has ended, so that
// cancelling a call does not release its charge early.
//
// It is thread-safe, but only one thread at a time may use a Charge.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "wire/net/idle_connections.h"
#include "wire/net/socket.h"

namespace holdfast::server {

class ConnectionTracker final : public IdleConnections {
 public:
  // What the tracker can tell a connection to do.
  enum class Action {
    kEvictIdle,  // Close, because it was idle and another connection needs its descriptor.
    kShed,   // Close, because the port is over its memory limit and this connection holds the most.
    kDrain,  // Accept no new calls, because the port is stopping.
    kClose,  // Close, and abort the open calls too.
  };

  class Account {
   public:
    // Registers a connection until the account is destroyed. `certificate_name` is the name in its
    // verified client certificate, or empty. `on_action` is called under the tracker's lock, so it
    // must only post a task.
    Account(ConnectionTracker* tracker, RemoteAddress remote, std::string certificate_name,
            std::function<void(Action)> on_action);
    ~Account();
    Account(const Account&) = delete;
    Account& operator=(const Account&) = delete;

    const RemoteAddress& remote() const { return remote_; }
    // Set it before the first call.
    void set_certificates(const CallerCertificates& certificates) { certificates_ = certificates; }
    const CallerCertificates& certificates() const { return certificates_; }
    const std::string& certificate_name() const { return certificate_name_; }
    // Returns whether the connection may take no more memory: it is over its own limit, or it holds
    // more than a little while the port is over the total limit.
    bool Full() const;
    // The connection calls SetIdle when it has no open stream, which lets CloseIdlest choose it,
    // and SetBusy when a stream opens. After SetClosed, neither CloseIdlest nor ShedIfOver chooses
    // it.
    void SetIdle(Clock::time_point since) { idle_since_.store(since, std::memory_order_relaxed); }
    void SetBusy() { SetIdle(Clock::time_point::max()); }
    void SetClosed() { closed_ = true; }

   private:
    friend class ConnectionTracker;
    ConnectionTracker* const tracker_;
    const RemoteAddress remote_;
    const std::string certificate_name_;
    CallerCertificates certificates_;
    const std::function<void(Action)> on_action_;
    uint64_t number_ = 0;
    std::atomic<size_t> bytes_ = 0;
    // Like bytes_, but each charge counts as at most a quarter of the connection's limit, so that
    // one large range response does not block the other calls.
    std::atomic<size_t> weight_ = 0;
    std::atomic<Clock::time_point> idle_since_ = Clock::time_point::max();
    std::atomic<bool> closed_ = false;  // Also true once it was told to close.
  };

  class Charge {
   public:
    // `account` must outlive the charge.
    explicit Charge(Account* account) : account_(account) {}
    ~Charge() { Set(0); }
    Charge(const Charge&) = delete;
    Charge& operator=(const Charge&) = delete;
    // Replaces the amount of this charge. It never fails, so check Account::Full before allocating.
    void Set(size_t bytes);

   private:
    Account* const account_;
    size_t bytes_ = 0;
  };

  // The memory limits for one connection, and for all of them together.
  ConnectionTracker(size_t max_connection_bytes, size_t max_bytes)
      : max_connection_bytes_(max_connection_bytes), max_bytes_(max_bytes) {}

  // CloseIdlest sends kEvictIdle to the connection that has been idle longest, and idle_since
  // returns since when it has been. They return false and nullopt if none is idle. Count returns
  // the number of accounts.
  std::optional<Clock::time_point> idle_since() override;
  bool CloseIdlest() override;
  size_t Count() override;
  // Returns the sum of the charges on all accounts.
  size_t bytes() const { return bytes_.load(std::memory_order_relaxed); }

  // If the total exceeds `max_bytes`, closes connections until a quarter of that limit is free. It
  // always picks the largest connection of the client address that holds the most. Below the limit,
  // the call costs almost nothing. After closing connections, it does nothing for a short pause,
  // which is measured with `now`.
  void ShedIfOver(Clock::time_point now);
  // Sends `action` to every connection.
  void Broadcast(Action action);
  // Waits until no account is left. Returns false if some remain after `timeout`.
  bool AwaitEmpty(std::chrono::milliseconds timeout);

 private:
  // Returns the account that has been idle longest, or null if none is idle.
  // REQUIRES: mutex_ is held.
  Account* Idlest();

  const size_t max_connection_bytes_;
  const size_t max_bytes_;
  std::atomic<size_t> bytes_ = 0;

  std::mutex mutex_;
  std::condition_variable emptied_;
  std::unordered_map<uint64_t, Account*> accounts_;
  uint64_t last_number_ = 0;
  // The idle time and number of the accounts that were idle at the last search, the longest idle
  // last. Caching them lets one search serve a flood of new connections.
  std::vector<std::pair<Clock::time_point, uint64_t>> idle_;
  Clock::time_point next_shed_;
};

}  // namespace holdfast::server
