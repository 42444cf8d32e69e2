#include "wire/http2/outgoing.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "base/check.h"
#include "wire/grpc/framing.h"

namespace holdfast::server {
namespace {

std::string_view ViewOf(const grpc::Slice& slice) {
  return {reinterpret_cast<const char*>(slice.begin()), slice.size()};
}

}  // namespace

OutgoingMessages::OutgoingMessages(const google::protobuf::MessageLite& message, size_t length)
    : own_(MessagePrefix(length)) {
  own_.resize(kMessagePrefixBytes + length);
  static_cast<void>(message.SerializeWithCachedSizesToArray(
      reinterpret_cast<uint8_t*>(own_.data() + kMessagePrefixBytes)));
}

OutgoingMessages::OutgoingMessages(const grpc::ByteBuffer& message)
    : own_(MessagePrefix(message.Length())) {
  if (message.Length() == 0) return;
  std::vector<grpc::Slice> slices;
  CHECK(message.Dump(&slices).ok());
  if (message.Length() < kGatherBytes) {
    for (const grpc::Slice& slice : slices) own_ += ViewOf(slice);
    return;
  }
  std::reverse(slices.begin(), slices.end());
  shared_ = std::move(slices);
  shared_bytes_ = message.Length();
}

OutgoingMessages::OutgoingMessages(absl::Cord message)
    : own_(MessagePrefix(message.size())), chunks_(std::move(message)) {}

void OutgoingMessages::Append(OutgoingMessages next) {
  CHECK(CanAppend());
  if (own_.empty()) {
    own_.swap(next.own_);
  } else {
    own_ += next.own_;
  }
  chunks_ = std::move(next.chunks_);
  shared_ = std::move(next.shared_);
  shared_bytes_ = next.shared_bytes_;
}

size_t OutgoingMessages::Take(std::span<char> into) {
  size_t moved = own_.copy(into.data(), into.size(), own_taken_);
  own_taken_ += moved;
  if (!chunks_.empty()) {
    const size_t before = moved;
    for (const absl::string_view chunk : chunks_.Chunks()) {
      if (moved == into.size()) break;
      moved += chunk.copy(into.data() + moved, into.size() - moved);
    }
    chunks_.RemovePrefix(moved - before);
  }
  while (moved < into.size() && !shared_.empty()) {
    const std::string_view slice = ViewOf(shared_.back());
    const size_t bytes = slice.copy(into.data() + moved, into.size() - moved, slice_taken_);
    moved += bytes;
    shared_taken_ += bytes;
    slice_taken_ += bytes;
    if (slice_taken_ < slice.size()) break;
    shared_.pop_back();
    slice_taken_ = 0;
  }
  if (size() == 0) Clear();
  return moved;
}

void OutgoingMessages::Clear() {
  std::string().swap(own_);  // An assignment would keep the memory.
  *this = OutgoingMessages();
}

}  // namespace holdfast::server
