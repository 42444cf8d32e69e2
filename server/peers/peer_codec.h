// raft::Message <-> the wire (api/holdfast/raft.proto), frame by frame.
//
// Written by hand, because this is where most of a member's bytes pass: a frame is encoded into one
// buffer, each payload copied once, and decoded into the core's messages, each
// payload copied once. No protobuf object stands between. The bytes are exactly those that protobuf
// makes of raft.proto (a test compares them), so either side may be another version.
//
// Decoding is strict: what a correct member never says is an error with a text, so that neither
// another version nor a corrupted peer can reach an assertion of the core. Fields that are not
// known are skipped. Threads: all.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/raft.pb.h"
#include "replication/messages.h"

namespace holdfast::server {

// No less than what a message takes in a frame; also what it is charged for in a queue.
size_t MaxEncodedBytes(const raft::Message& message);

// Adds a message to a frame, which begins empty. REQUIRES: message.type is not kSnapshot.
void AppendMessage(const raft::Message& message, std::string* frame);
std::string EncodeHello(const raft::v1::Hello& hello);

struct PeerFrame {
  std::optional<raft::v1::Hello> hello;
  std::vector<raft::Message> messages;
  std::optional<raft::v1::Neighbors> neighbors;
};
// InvalidArgument says what is wrong.
absl::StatusOr<PeerFrame> DecodeFrame(std::string_view bytes);

}  // namespace holdfast::server
