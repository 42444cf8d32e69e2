// Makes random calls from both ends of a peer connection, in virtual time, over a network that
// delays, disconnects and corrupts. HOLDFAST_SEED replays one run, and HOLDFAST_SEEDS sets the
// number of runs.
#include <fmt/format.h>

#include <array>
#include <cstdlib>
#include <map>
#include <random>

#include "tests/link/peer_connection_fixture.h"
#include "tests/seed.h"

namespace holdfast::server {
namespace {

constexpr size_t kLongestMessage = PeerLimits::kWindowBytes * 5 / 4;

// Returns fixed random bytes. Every message is a substring of them.
std::string_view Noise() {
  static const std::vector<uint64_t> words = [] {
    std::vector<uint64_t> all(kLongestMessage / 4);
    std::ranges::generate(all, std::mt19937_64());
    return all;
  }();
  return {reinterpret_cast<const char*>(words.data()), words.size() * sizeof(uint64_t)};
}

class Schedule {
 public:
  Schedule(uint64_t seed, PeerConnectionPair* pair) : random_(seed), pair_(*pair) {}

  void Run() {
    constexpr size_t kSteps = 600;
    const size_t fault_at = Below(2) == 0 ? Below(Below(4) == 0 ? 30 : kSteps) : kSteps;
    for (size_t step = 0; step < kSteps; ++step) {
      if (step == fault_at) InjectFault();
      Step();
      PairIncomingCalls();
    }
    Drain();
    for (auto& [timeout, simulated] : calls_) {
      SCOPED_TRACE(absl::FormatDuration(timeout));
      CheckCall(simulated);
    }
    EXPECT_EQ(pair_.acceptor.common.unidentified_bytes, 0);
  }

 private:
  struct CallEnd {
    PeerCallRef call;
    std::vector<std::string_view> wrote;
    std::shared_ptr<ReceivedMessages> received;  // Null until this end starts to read.
    bool finished = false;
  };
  struct SimulatedCall {
    CallEnd caller;
    CallEnd callee;
    absl::Status callee_status;
    bool cancelled = false;
    bool callee_finished_last = false;  // The callee finished after the caller.
  };

  size_t Below(size_t end) { return random_() % end; }
  SteppedPeerConnection& End(size_t which) { return which == 0 ? pair_.initiator : pair_.acceptor; }

  void Step() {
    const size_t end = Below(2);
    const size_t what = Below(100);
    if (what < 35) {
      if (!drops_output_[end]) End(end).ForwardTo(End(1 - end), 1 + Below(size_t{4} << Below(18)));
    } else if (what < 55) {
      End(end).loop->Turn();
    } else if (what < 58) {
      // Unless a fault was injected, no delay may be long enough to time the connection out.
      if (faulty_ || ++sweeps_[end] < kTestKeepalive / kSweep) End(end).loop->Turn(kSweep);
    } else if (what < 59) {
      RunUntilIdle();
    } else if (what < 62 || calls_.empty()) {
      Open(end);
    } else {
      SimulatedCall& simulated = std::next(calls_.begin(), Below(calls_.size()))->second;
      Act(simulated, end == 0 ? simulated.caller : simulated.callee);
    }
  }

  void Open(size_t end) {
    // Before the handshake, the acceptor cannot have identified a member to call.
    if (end == 1 && End(end).connection->info().protocol.empty()) return;
    const auto timeout = absl::Milliseconds((Below(5) == 0 ? 200 : 1'000'000) + calls_.size());
    SimulatedCall& simulated = calls_[timeout];
    simulated.caller.call = End(end).connection->Open(kLargeMethod, timeout);
    if (Below(4) == 0)
      simulated.callee_status = absl::NotFoundError(Below(2) == 0 ? "" : " 100% ü ");
  }

  void Act(SimulatedCall& simulated, CallEnd& party) {
    if (party.call == nullptr) return;
    const size_t what = Below(100);
    if (what < 2 && !party.call->ended()) {
      simulated.cancelled = true;
      party.call->Cancel(absl::CancelledError("enough"));
    } else if (what < 7) {
      Finish(simulated, party);
    } else if (what < 20) {
      Listen(party);
    } else if (!party.finished) {
      const size_t size = Below(Below(50) == 0 ? kLongestMessage : size_t{1} << Below(18));
      party.wrote.push_back(Noise().substr(Below(kLongestMessage), size));
      party.call->Write(std::string(party.wrote.back()));
    }
  }

  static void Finish(const SimulatedCall& simulated, CallEnd& party) {
    party.finished = true;
    if (party.call != nullptr) party.call->Finish(simulated.callee_status);
  }
  static void Listen(CallEnd& party) {
    if (party.call != nullptr && party.received == nullptr) party.received = ListenTo(party.call);
  }

  void InjectFault() {
    const size_t end = Below(2);
    faulty_ = true;
    const size_t what = Below(7);
    if (what == 0) End(end).test_socket = Socket();
    if (what == 1) End(end).connection->Close("closed");
    if (what == 2) drops_output_[end] = true;
    if (what == 3) drops_output_ = {true, true};
    if (what < 4) return;
    // Corrupts a byte only after the handshake.
    faulty_ = !pair_.acceptor.connection->info().protocol.empty() &&
              End(end).ForwardTo(End(1 - end), 1, Below(8));
  }

  // Pairs the calls that have arrived with their callers. Each call has a unique timeout, which
  // identifies it.
  void PairIncomingCalls() {
    for (const size_t end : {0, 1}) {
      for (const PeerCallRef& call : std::exchange(End(end).incoming_calls, {})) {
        EXPECT_EQ(std::exchange(calls_.at(call->timeout()).callee.call, call), nullptr);
      }
    }
  }

  void RunUntilIdle() {
    if (!drops_output_[0] && !drops_output_[1]) pair_.RunUntilIdle();
    for (const size_t end : {0, 1}) {
      while (!drops_output_[end] && End(end).ForwardTo(End(1 - end), SIZE_MAX)) End(1 - end).Run();
      End(end).Run();
    }
    PairIncomingCalls();
  }

  void Drain() {
    for (auto& [timeout, simulated] : calls_) Finish(simulated, simulated.caller);
    RunUntilIdle();
    for (int sweep = 0; faulty_ && sweep <= 5 * kTestKeepalive / kSweep; ++sweep) {
      for (const size_t end : {0, 1}) End(end).Run(kSweep);
      RunUntilIdle();
    }
    for (auto& [timeout, simulated] : calls_) {
      Listen(simulated.caller);
      Listen(simulated.callee);
    }
    RunUntilIdle();
    for (auto& [timeout, simulated] : calls_) {
      simulated.callee_finished_last = !simulated.callee.finished;
      Finish(simulated, simulated.callee);
    }
    RunUntilIdle();
    for (const size_t end : {0, 1}) EXPECT_EQ(End(end).closed(), faulty_);
  }

  static void CheckReader(const CallEnd& reader, const CallEnd& writer, bool whole) {
    ASSERT_NE(reader.received, nullptr);
    EXPECT_EQ(reader.received->ends, 1);
    const std::vector<std::string>& messages = reader.received->messages;
    ASSERT_LE(messages.size(), writer.wrote.size());
    EXPECT_TRUE(std::equal(messages.begin(), messages.end(), writer.wrote.begin()));
    EXPECT_TRUE(!whole || messages.size() == writer.wrote.size());
  }

  void CheckCall(const SimulatedCall& simulated) const {
    PeerCall& call = *simulated.caller.call;
    ASSERT_TRUE(call.ended());
    const absl::Status status = call.Wait();
    const bool got_callee_status = status == simulated.callee_status;
    EXPECT_TRUE(got_callee_status || (absl::IsCancelled(status) && simulated.cancelled) ||
                (absl::IsUnavailable(status) && faulty_) ||
                (absl::IsDeadlineExceeded(status) && call.timeout() < absl::Seconds(1)))
        << status;
    CheckReader(simulated.caller, simulated.callee, got_callee_status);
    if (simulated.callee.call == nullptr && !got_callee_status) return;
    EXPECT_TRUE(call.sent());  // Peers N5.
    CheckReader(simulated.callee, simulated.caller,
                got_callee_status && simulated.callee_finished_last);
  }

  std::mt19937_64 random_;
  PeerConnectionPair& pair_;
  std::map<absl::Duration, SimulatedCall> calls_;
  bool faulty_ = false;
  std::array<bool, 2> drops_output_ = {};
  std::array<int, 2> sweeps_ = {};
};

class PeerConnectionSimulation : public PeerConnectionFixture,
                                 public testing::WithParamInterface<std::string> {};

TEST_P(PeerConnectionSimulation, EveryCallEndsOnceAndDeliversWhatWasWritten) {
  for (const uint64_t seed : TestSeeds(100)) {
    if (HasFailure()) break;
    SCOPED_TRACE(fmt::format("HOLDFAST_SEED={}", seed));
    std::array<std::weak_ptr<PeerConnection>, 2> connections;
    {
      PeerConnectionPair pair;
      connections = {pair.initiator.connection, pair.acceptor.connection};
      Connect(pair, GetParam());
      Schedule(seed, &pair).Run();
    }
    EXPECT_TRUE(connections[0].expired() && connections[1].expired());
  }
}

INSTANTIATE_TEST_SUITE_P(, PeerConnectionSimulation, testing::Values("frames", "tls"),
                         NameOfProtocol);

}  // namespace
}  // namespace holdfast::server
