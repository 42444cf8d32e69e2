#include "tests/link/stepped_peer_connection.h"

#include <sys/socket.h>

#include <algorithm>
#include <array>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/strings.h"

namespace holdfast::server {
namespace {

// Smaller than one batch of writes, and the same on every machine.
constexpr int kSocketBytes = 48 << 10;
constexpr int kTurnsMax = 10'000;

}  // namespace

SteppedPeerConnection::SteppedPeerConnection(bool outgoing)
    : loop(EventLoop::Stepped([this] { connection->Sweep(); })),
      connection(std::make_shared<PeerConnection>(loop, &common, "other", outgoing)) {
  std::array<int, 2> ends{};
  CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data()) == 0);
  own_socket = Socket(ends[0]);
  test_socket = Socket(ends[1]);
  setsockopt(own_socket.fd(), SOL_SOCKET, SO_SNDBUF, &kSocketBytes, sizeof(kSocketBytes));
  for (const PeerMethod& method : {kLargeMethod, kSmallMethod}) {
    common.methods.push_back(
        {method, [this](const PeerCallRef& call) { incoming_calls.push_back(call); }});
  }
}

SteppedPeerConnection::~SteppedPeerConnection() {
  connection->Close("the test is over");
  Run();
  loop->Stop();
}

void SteppedPeerConnection::Begin() {
  connection->Begin(std::move(own_socket));
  Run();
}

bool SteppedPeerConnection::Run(SteadyTime::duration passed) {
  const bool worked = loop->Turn(passed);
  for (int turns = 0; loop->Turn(); ++turns) CHECK_MSG(turns < kTurnsMax, "a busy loop");
  return worked;
}

void SteppedPeerConnection::Receive(std::string_view bytes) {
  do {
    bytes.remove_prefix(test_socket.Write(bytes).value_or(bytes.size()));
    Run();
  } while (!bytes.empty());
}

std::string SteppedPeerConnection::TakeSent() {
  std::string all;
  std::array<char, kSocketBytes> bytes;
  while (const size_t count = test_socket.Read(bytes).value_or(0)) {
    all.append(bytes.data(), count);
    Run();
  }
  return all;
}

bool SteppedPeerConnection::ForwardTo(SteppedPeerConnection& other, size_t bytes,
                                      std::optional<size_t> flipped_bit) {
  std::array<char, kSocketBytes> piece;
  const Socket::IoResult count = test_socket.Peek({piece.data(), std::min(bytes, piece.size())});
  if (!count.has_value()) other.test_socket.EndWriting();
  if (count.value_or(0) == 0) return false;
  if (flipped_bit.has_value()) piece[*flipped_bit / 8 % *count] ^= 1 << *flipped_bit % 8;
  const size_t taken = other.test_socket.Write({piece.data(), *count}).value_or(*count);
  return taken > 0 && test_socket.Read({piece.data(), taken}) == taken;
}

std::string EncodePeerFrame(uint8_t type, uint32_t call, std::string_view body) {
  std::string frame;
  for (const uint32_t word : {uint32_t(body.size() << 8 | type), call, base::Crc32c(body)}) {
    base::AppendBigEndian32(frame, word);
  }
  base::AppendBigEndian32(frame, base::Crc32c(frame));
  return frame.append(body);
}

}  // namespace holdfast::server
