#include "wire/grpc/relay.h"

#include <openssl/crypto.h>
#include <openssl/rand.h>

#include <array>
#include <cstring>

#include "base/check.h"

namespace holdfast::server {
namespace {

struct RelayHead {
  std::array<unsigned char, 32> secret;
  Caller caller;
  uint64_t peer_bytes;
};

const decltype(RelayHead::secret)& SecretOfProcess() {
  static const auto secret = [] {
    decltype(RelayHead::secret) drawn;
    CHECK(RAND_bytes(drawn.data(), drawn.size()) == 1);
    return drawn;
  }();
  return secret;
}

}  // namespace

std::string Relay::Encode() const {
  const RelayHead head = {SecretOfProcess(), caller, peer.size()};
  std::string bytes(reinterpret_cast<const char*>(&head), sizeof(head));
  bytes.append(peer).append(certificate_name);
  return bytes;
}

std::optional<Relay> Relay::Decode(std::string_view bytes) {
  RelayHead head;
  if (bytes.size() < sizeof(head)) return std::nullopt;
  std::memcpy(&head, bytes.data(), sizeof(head));
  bytes.remove_prefix(sizeof(head));
  if (CRYPTO_memcmp(head.secret.data(), SecretOfProcess().data(), head.secret.size()) != 0 ||
      head.peer_bytes > bytes.size()) {
    return std::nullopt;
  }
  return Relay{head.caller, bytes.substr(0, head.peer_bytes), bytes.substr(head.peer_bytes)};
}

}  // namespace holdfast::server
