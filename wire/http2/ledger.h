// Who holds how much of a port's memory, and who is idle: the bounds that no connection can keep by
// itself (Wire W4).
//
// Each connection has an account, and whatever holds bytes for it a Charge on that. An account
// lives until the last call of its connection is over, so that cancelling frees nothing early.
// Threads: all; a Charge one at a time.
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

#include "wire/idle_connections.h"
#include "wire/socket.h"

namespace holdfast::server {

class Ledger final : public IdleConnections {
 public:
  // What a connection can be told from outside.
  enum class Order {
    kMakeRoom,  // it was idle, and another needs its descriptor
    kShed,      // it holds most of too much
    kDrain,     // the port stops: no new calls
    kCut,       // and no old ones
  };

  class Account {
   public:
    // `obey` is called under the ledger's lock: it only posts.
    Account(Ledger* ledger, Remote remote, std::string certificate_name,
            std::function<void(Order)> obey);
    ~Account();
    Account(const Account&) = delete;
    Account& operator=(const Account&) = delete;

    const Remote& remote() const { return remote_; }
    const std::string& certificate_name() const { return certificate_name_; }
    // It may take no more.
    bool Full() const;
    void SetIdle(Clock::time_point since) { idle_since_.store(since, std::memory_order_relaxed); }
    void SetBusy() { SetIdle(Clock::time_point::max()); }
    void SetClosed() { closed_ = true; }

   private:
    friend class Ledger;
    Ledger* const ledger_;
    const Remote remote_;
    const std::string certificate_name_;
    const std::function<void(Order)> obey_;
    uint64_t number_ = 0;
    std::atomic<size_t> bytes_ = 0;
    // The same, but no charge counts for more than a quarter of the connection's limit: one large
    // range does not stop the calls beside it.
    std::atomic<size_t> weight_ = 0;
    std::atomic<Clock::time_point> idle_since_ = Clock::time_point::max();
    std::atomic<bool> closed_ = false;  // or told to close
  };

  class Charge {
   public:
    // `account` outlives it.
    explicit Charge(Account* account) : account_(account) {}
    ~Charge() { Set(0); }
    Charge(const Charge&) = delete;
    Charge& operator=(const Charge&) = delete;
    void Set(size_t bytes);

   private:
    Account* const account_;
    size_t bytes_ = 0;
  };

  Ledger(size_t max_connection_bytes, size_t max_bytes)
      : max_connection_bytes_(max_connection_bytes), max_bytes_(max_bytes) {}

  std::optional<Clock::time_point> idle_since() override;
  bool CloseIdlest() override;
  size_t Count() override;
  size_t bytes() const { return bytes_.load(std::memory_order_relaxed); }

  // If all together hold too much: sheds the largest connection of the address that holds most,
  // and so on, until a quarter is free. Else next to no work.
  void ShedIfOver(Clock::time_point now);
  void TellAll(Order order);
  // False: there are still accounts after that time.
  bool AwaitNone(std::chrono::milliseconds at_most);

 private:
  // REQUIRES: mutex_. Null: none is idle.
  Account* Idlest();

  const size_t max_connection_bytes_;
  const size_t max_bytes_;
  std::atomic<size_t> bytes_ = 0;

  std::mutex mutex_;
  std::condition_variable none_;
  std::unordered_map<uint64_t, Account*> accounts_;
  uint64_t last_number_ = 0;
  // Who was idle at the last search and since when, the idlest last: one search serves a flood.
  std::vector<std::pair<Clock::time_point, uint64_t>> idle_;
  Clock::time_point next_shed_;
};

}  // namespace holdfast::server
