// Tests that a response that is converted in pieces gives the JSON that Protobuf gives for it.
#include "wire/etcd/json_pieces.h"

#include <google/protobuf/util/json_util.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>

#include "base/proto_buffer.h"
#include "etcd/rpc.pb.h"

namespace holdfast::server {
namespace {

struct Converted {
  absl::Status status;
  std::string json;
  size_t largest_piece = 0;
};

Converted ConvertInPieces(const google::protobuf::Descriptor* type, const grpc::ByteBuffer& bytes,
                          size_t piece_bytes) {
  Converted result;
  for (JsonPieces pieces(type, bytes, piece_bytes); result.status.ok() && !pieces.done();) {
    const size_t before = result.json.size();
    result.status = pieces.AppendNext(&result.json);
    result.largest_piece = std::max(result.largest_piece, result.json.size() - before);
  }
  return result;
}

etcdserverpb::TxnResponse NestedResponse(int keys) {
  etcdserverpb::TxnResponse txn;
  txn.mutable_header()->set_revision(7);
  txn.set_succeeded(true);
  txn.add_responses()->mutable_response_put();
  etcdserverpb::RangeResponse& range =
      *txn.add_responses()->mutable_response_txn()->add_responses()->mutable_response_range();
  range.mutable_header()->set_revision(7);
  for (int i = 0; i < keys; ++i) {
    mvccpb::KeyValue& kv = *range.add_kvs();
    if (i % 5 == 0) continue;
    kv.set_key("key:\"" + std::to_string(i));
    kv.set_lease(-i);
    kv.set_value(std::string(static_cast<size_t>(i % 40), '}'));
  }
  range.set_more(true);
  range.set_count(keys);
  txn.add_responses()->mutable_response_delete_range()->set_deleted(3);
  return txn;
}

void ExpectSameAsWhole(const google::protobuf::Message& message) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string whole;
  ASSERT_TRUE(google::protobuf::util::MessageToJsonString(message, &whole, options).ok());
  for (size_t piece_bytes = 1; piece_bytes <= message.ByteSizeLong() + 1;
       piece_bytes += 1 + piece_bytes / 8) {
    const Converted converted =
        ConvertInPieces(message.GetDescriptor(), base::SerializeToBuffer(message), piece_bytes);
    ASSERT_TRUE(converted.status.ok()) << converted.status;
    ASSERT_EQ(converted.json, whole) << piece_bytes;
  }
}

TEST(JsonPiecesTest, PiecesOfAnySizeAddUpToTheWhole) {
  ExpectSameAsWhole(NestedResponse(60));
  ExpectSameAsWhole(etcdserverpb::RangeResponse());
  etcdserverpb::LeaseTimeToLiveResponse lease;
  lease.set_ttl(5);
  for (const char* key : {"a", "", "ccc"}) lease.add_keys(key);
  ExpectSameAsWhole(lease);
}

TEST(JsonPiecesTest, ANestedListIsDividedToo) {
  const Converted converted = ConvertInPieces(etcdserverpb::TxnResponse::descriptor(),
                                              base::SerializeToBuffer(NestedResponse(5000)), 1000);
  EXPECT_GT(converted.json.size(), 200'000);
  EXPECT_LT(converted.largest_piece, 3000);
}

TEST(JsonPiecesTest, AMessageThatEndsEarlyIsAnError) {
  const std::string bytes = NestedResponse(60).SerializeAsString();
  for (size_t length = 0; length < bytes.size(); ++length) {
    const grpc::Slice slice(bytes.substr(0, length));
    const Converted converted =
        ConvertInPieces(etcdserverpb::TxnResponse::descriptor(), {&slice, 1}, 16);
    EXPECT_EQ(converted.status.ok(),
              etcdserverpb::TxnResponse().ParseFromString(bytes.substr(0, length)))
        << length;
  }
}

}  // namespace
}  // namespace holdfast::server
