// Helpers that parse and serialize protobuf messages. The agent keeps messages as raw bytes
// wherever it can, so that it forwards them unchanged.
#pragma once

#include <type_traits>
#include <utility>

#include <grpcpp/support/byte_buffer.h>

#include "absl/status/status.h"
#include "base/proto_buffer.h"
#include "client/call/rpc.h"
#include "wire/grpc/field_count.h"

namespace holdfast::agent {

// Returns false if `bytes` cannot be parsed. For a caller's request, use DecodeRequest.
inline bool Decode(const grpc::ByteBuffer& bytes, google::protobuf::MessageLite* message) {
  return base::ParseFromBuffer(bytes, message);
}

// The maximum number of fields in a request, not counting the well-formed compares and operations
// of a transaction. The agent does not know the members' --max-txn-ops, so it allows twice their
// default limit of 65,536 fields (wire/grpc/field_count.h).
inline constexpr size_t kAgentRequestFieldsMax = 2 * server::kRequestFieldsMax;
// The maximum number of fields in a request, including the operations of a transaction. No request
// within a member's default size limit has more fields.
inline constexpr size_t kAgentTxnFieldsMax = size_t{1} << 20;

inline grpc::ByteBuffer Encode(const google::protobuf::MessageLite& message) {
  return base::SerializeToBuffer(message);
}

// The errors that a caller gets if a member's response, or its own request, cannot be parsed.
inline absl::Status MalformedResponseError() {
  return absl::InternalError("holdfast: cannot parse the member's response");
}
inline absl::Status MalformedRequestError() {
  return absl::InternalError("grpc: error unmarshalling request");
}

// Parses a caller's request, and limits the number of fields so that the cost is bounded (Wire W9).
// The error is meant to be returned to that caller.
inline absl::Status DecodeRequest(const grpc::ByteBuffer& bytes,
                                  google::protobuf::Message* request) {
  grpc::Slice slice;
  if (bytes.Length() > kAgentRequestFieldsMax) {
    if (!bytes.TrySingleSlice(&slice).ok() && !bytes.DumpToSingleSlice(&slice).ok()) {
      return MalformedRequestError();
    }
    const absl::StatusOr<size_t> fields = server::CountRequestFields(
        *request->GetDescriptor(), {reinterpret_cast<const char*>(slice.begin()), slice.size()},
        kAgentRequestFieldsMax);
    if (!fields.ok()) return fields.status();
    if (*fields > kAgentTxnFieldsMax) {
      return server::TooManyFields(*request->GetDescriptor(), kAgentTxnFieldsMax);
    }
  }
  return Decode(bytes, request) ? absl::OkStatus() : MalformedRequestError();
}

// Moves the response out of a reply that the client library has received, whether it came from a
// unary call or from the batch stream, which carries many requests in one RPC. `Response` is etcd's
// Range, Put, DeleteRange or Txn response. Returns false if the response is not of type `Response`.
template <class Response>
bool ExtractResponse(internal::RpcReply& reply, Response* response) {
  if (reply.exchange == nullptr) return Decode(reply.body, response);
  v1::ExchangeReply& batched = *reply.exchange;
  const auto take = [&](Response* batched_response) {
    *response = std::move(*batched_response);
    response->mutable_header()->MergeFrom(*reply.header);
    return true;
  };
  if constexpr (std::is_same_v<Response, etcdserverpb::RangeResponse>) {
    return batched.has_range() && take(batched.mutable_range());
  } else if constexpr (std::is_same_v<Response, etcdserverpb::PutResponse>) {
    return batched.has_put() && take(batched.mutable_put());
  } else if constexpr (std::is_same_v<Response, etcdserverpb::DeleteRangeResponse>) {
    return batched.has_delete_range() && take(batched.mutable_delete_range());
  } else {
    return batched.has_txn() && take(batched.mutable_txn());
  }
}

}  // namespace holdfast::agent
