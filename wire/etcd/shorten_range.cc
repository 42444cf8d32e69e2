#include "wire/etcd/shorten_range.h"

#include <google/protobuf/io/coded_stream.h>
#include <grpcpp/support/proto_buffer_reader.h>
#include <grpcpp/support/slice.h>

#include <algorithm>
#include <cstdint>
#include <vector>

#include "etcd/rpc.pb.h"

namespace holdfast::server {
namespace {

struct ByteRange {
  size_t begin = 0;
  size_t end = 0;
};

// Returns where the records that do not fit are. Protobuf encodes fields in the order of their
// numbers, so the header comes first, and then all records.
ByteRange FindExcessRecords(grpc::ByteBuffer* response, size_t max_bytes) {
  constexpr uint32_t kLengthDelimited = 2;
  constexpr uint32_t kHeaderTag =
      etcdserverpb::RangeResponse::kHeaderFieldNumber << 3 | kLengthDelimited;
  constexpr uint32_t kRecordTag =
      etcdserverpb::RangeResponse::kKvsFieldNumber << 3 | kLengthDelimited;
  grpc::ProtoBufferReader reader(response);
  google::protobuf::io::CodedInputStream input(&reader);
  ByteRange excess;
  for (uint32_t tag = input.ReadTag(); tag == kHeaderTag || tag == kRecordTag;
       tag = input.ReadTag()) {
    int length = 0;
    if (!input.ReadVarintSizeAsInt(&length) || !input.Skip(length)) return {};
    if (tag == kHeaderTag) continue;
    excess.end = static_cast<size_t>(input.CurrentPosition());
    if (excess.begin == 0 || excess.end <= max_bytes) excess.begin = excess.end;
  }
  return excess;
}

void AppendSlices(const std::vector<grpc::Slice>& slices, ByteRange range,
                  std::vector<grpc::Slice>* out) {
  size_t offset = 0;
  for (const grpc::Slice& slice : slices) {
    const size_t begin = std::max(range.begin, offset);
    const size_t end = std::min(range.end, offset + slice.size());
    if (begin < end) out->push_back(slice.sub(begin - offset, end - offset));
    offset += slice.size();
  }
}

}  // namespace

grpc::ByteBuffer ShortenRangeResponse(grpc::ByteBuffer response, size_t max_bytes) {
  if (response.Length() <= max_bytes) return response;
  const ByteRange excess = FindExcessRecords(&response, max_bytes);
  std::vector<grpc::Slice> slices;
  if (excess.begin == excess.end || !response.Dump(&slices).ok()) return response;
  std::vector<grpc::Slice> kept;
  AppendSlices(slices, {.begin = 0, .end = excess.begin}, &kept);
  AppendSlices(slices, {.begin = excess.end, .end = response.Length()}, &kept);
  etcdserverpb::RangeResponse more;
  more.set_more(true);
  kept.emplace_back(more.SerializeAsString());
  return {kept.data(), kept.size()};
}

}  // namespace holdfast::server
