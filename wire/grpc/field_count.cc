#include "wire/grpc/field_count.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>

#include <cstdint>

#include "base/proto_wire.h"

namespace holdfast::server {
namespace {

using base::WireType;
using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;

constexpr int kParserDepthMax = 100;  // Protobuf rejects anything deeper.

// Takes the fields off `allowance`, and returns false if that runs out. It must see at least the
// fields that the parser would, so it passes over what it does not understand.
// NOLINTNEXTLINE(misc-no-recursion): bounded by kParserDepthMax
bool SpendOnFields(const Descriptor& type, std::string_view bytes, int depth, size_t* allowance) {
  google::protobuf::io::CodedInputStream in(reinterpret_cast<const uint8_t*>(bytes.data()),
                                            static_cast<int>(bytes.size()));
  uint64_t number = 0;
  for (uint32_t tag = 0; in.ReadVarint32(&tag);) {
    if (*allowance == 0) return false;
    --*allowance;
    const WireType wire_type = base::TypeOfTag(tag);
    if (wire_type == WireType::kFixed64 && !in.Skip(sizeof(uint64_t))) break;
    if (wire_type == WireType::kFixed32 && !in.Skip(sizeof(uint32_t))) break;
    if (wire_type != WireType::kVarint && wire_type != WireType::kBytes) continue;
    if (!in.ReadVarint64(&number)) break;
    if (wire_type == WireType::kVarint) continue;
    const std::string_view content = bytes.substr(in.CurrentPosition(), number);
    if (!in.Skip(static_cast<int>(content.size()))) break;
    if (content.empty() || depth > kParserDepthMax) continue;
    const FieldDescriptor* field = type.FindFieldByNumber(static_cast<int>(base::FieldOfTag(tag)));
    const Descriptor* nested = field != nullptr ? field->message_type() : nullptr;
    if (nested != nullptr && !SpendOnFields(*nested, content, depth + 1, allowance)) return false;
  }
  return true;
}

}  // namespace

absl::StatusOr<size_t> CountFields(const Descriptor& type, std::string_view bytes, size_t limit) {
  size_t allowance = limit;
  if (!SpendOnFields(type, bytes, 0, &allowance)) return TooManyFields(type, limit);
  return limit - allowance;
}

absl::Status TooManyFields(const Descriptor& type, size_t limit) {
  if (type.full_name() == "etcdserverpb.TxnRequest") {
    return absl::InvalidArgumentError("etcdserver: too many operations in txn request");
  }
  return absl::InvalidArgumentError(
      fmt::format("holdfast: the request has more than {} fields", limit));
}

}  // namespace holdfast::server
