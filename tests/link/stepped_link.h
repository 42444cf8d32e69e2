// One end of a link without a thread, a clock or a network: the test holds the other end of its
// socket, and says when time passes.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "wire/link/link.h"

namespace holdfast::server {

inline constexpr LinkMethod kLargeMethod = {"/t/Large", size_t{80} << 20};
inline constexpr LinkMethod kSmallMethod = {"/t/Small", 100};
inline constexpr std::chrono::seconds kTestKeepalive{2};

class SteppedLink {
 public:
  explicit SteppedLink(bool dialed);
  ~SteppedLink();

  void Begin();
  // Until nothing is left to do. False: there was nothing.
  bool Run(SteadyTime::duration passed = {});
  void Tell(std::string_view bytes);
  // What it has sent since the last call.
  std::string Said();
  // Moves up to `bytes` of what it has sent, perhaps with one bit flipped. False: none.
  bool CarryTo(SteppedLink& other, size_t bytes, std::optional<size_t> flipped_bit = {});
  bool closed() const { return link->facts().closed; }

  PeerLink::Common common{kTestKeepalive};
  std::shared_ptr<EventLoop> loop;
  std::shared_ptr<PeerLink> link;
  Socket near;  // the link's, from Begin on
  Socket far;
  std::vector<LinkCallRef> served;  // calls of both methods that came
};

// Written from docs/internals/peers.md, and not by the code under test.
std::string LinkFrame(uint8_t type, uint32_t call, std::string_view body);

}  // namespace holdfast::server
