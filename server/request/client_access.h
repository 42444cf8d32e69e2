// Remembers the certificates of connected clients, and the clients that were rejected lately, for
// `holdfastctl doctor`. Thread-safe. It must be owned by a shared_ptr.
#pragma once

#include <deque>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "base/endpoint.h"
#include "base/runtime.h"
#include "protocol/store_id.h"

namespace holdfast::server {

inline std::string HostOfPeer(std::string_view peer) {
  return std::string(base::WithoutPort(peer));
}

class ClientAccess : public std::enable_shared_from_this<ClientAccess> {
 public:
  // A library that is rejected tries again within this time.
  static constexpr absl::Duration kRejectionKeptFor = absl::Minutes(3);
  // Further clients are not recorded until an entry has expired.
  static constexpr size_t kRejectionsMax = 500;
  static constexpr size_t kAcceptancesMax = 200;
  static constexpr size_t kNameBytesMax = 64;

  // Returns the credential under which a client is recorded that knows a newer store than `own`.
  // It includes the id, so that the record no longer applies once the store has got a new one.
  static std::string CredentialOfStore(const protocol::StoreId& own) {
    return std::string(kStoreCredential) + own.ToText();
  }
  static constexpr std::string_view kStoreCredential = "store";

  struct Connection {
    std::string name;
    std::string peer;
    absl::Time expires;
    absl::Duration opened_at;
  };
  struct Client {
    std::string credential;  // As in Checkup.Rejection.
    std::string name;
    std::string host;
    bool operator<(const Client& other) const {
      return std::tie(credential, name, host) < std::tie(other.credential, other.name, other.host);
    }
  };
  struct Rejection {
    std::string why;
    uint32_t count = 0;
    absl::Duration last_at;
  };

  explicit ClientAccess(base::Runtime* runtime) : runtime_(runtime) {}

  // Lists a connection until the result is destroyed.
  std::shared_ptr<void> AddConnection(std::string_view name, std::string peer, absl::Time expires);
  // An empty `rejection` means that the credential was accepted, which clears earlier rejections.
  void RecordCheck(std::string credential, std::string_view name, std::string_view peer,
                   std::string_view rejection);

  std::vector<Connection> connections() const;
  std::map<Client, Rejection> rejections();
  // Returns the latest checks that succeeded, with their times. They end rejections at other
  // members.
  std::map<Client, absl::Duration> acceptances() const;

 private:
  void Expire();

  base::Runtime* const runtime_;
  mutable std::mutex mutex_;
  std::list<Connection> connections_;                          // Guarded by mutex_.
  std::map<Client, Rejection> rejections_;                     // Guarded by mutex_.
  std::deque<std::pair<Client, absl::Duration>> acceptances_;  // Guarded by mutex_.
};

}  // namespace holdfast::server
