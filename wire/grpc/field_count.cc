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

// The largest operation is a range with every option, which has 16 fields. The rest is for fields
// that later clients may add.
constexpr size_t kFieldsOfOneTxnOp = 24;

struct FieldBudget {
  size_t allowance = 0;
  bool exempts_txn_ops = false;
  size_t seen = 0;
};

// Charges the fields first to `exempt`, which belongs to the enclosing compare or operation, and
// then to the allowance. Returns false if that runs out. It must see at least the fields that the
// parser would, so it skips over what it does not understand.
// NOLINTNEXTLINE(misc-no-recursion): bounded by kParserDepthMax
bool SpendOnFields(const Descriptor& type, std::string_view bytes, int depth, size_t* exempt,
                   FieldBudget* budget) {
  const bool holds_exempt_ops = budget->exempts_txn_ops && IsTxnRequest(type);
  google::protobuf::io::CodedInputStream in(reinterpret_cast<const uint8_t*>(bytes.data()),
                                            static_cast<int>(bytes.size()));
  uint64_t number = 0;
  for (uint32_t tag = 0; in.ReadVarint32(&tag);) {
    size_t* const payer = *exempt > 0 ? exempt : &budget->allowance;
    if (*payer == 0) return false;
    --*payer;
    ++budget->seen;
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
    if (nested == nullptr) continue;
    // Every message in a transaction is a compare or an operation, and its own tag is exempt too.
    if (holds_exempt_ops) ++*payer;
    size_t of_op = kFieldsOfOneTxnOp;
    if (!SpendOnFields(*nested, content, depth + 1, holds_exempt_ops ? &of_op : exempt, budget))
      return false;
  }
  return true;
}

absl::StatusOr<size_t> CountWithin(const Descriptor& type, std::string_view bytes,
                                   FieldBudget budget) {
  const size_t limit = budget.allowance;
  size_t exempt = 0;
  if (!SpendOnFields(type, bytes, 0, &exempt, &budget)) return TooManyFields(type, limit);
  return budget.seen;
}

}  // namespace

absl::StatusOr<size_t> CountFields(const Descriptor& type, std::string_view bytes, size_t limit) {
  return CountWithin(type, bytes, {.allowance = limit, .exempts_txn_ops = false});
}

absl::StatusOr<size_t> CountRequestFields(const Descriptor& type, std::string_view bytes,
                                          size_t limit) {
  return CountWithin(type, bytes, {.allowance = limit, .exempts_txn_ops = true});
}

bool IsTxnRequest(const Descriptor& type) { return type.full_name() == "etcdserverpb.TxnRequest"; }

absl::Status TooManyFields(const Descriptor& type, size_t limit) {
  if (IsTxnRequest(type)) {
    return absl::InvalidArgumentError("etcdserver: too many operations in txn request");
  }
  return absl::InvalidArgumentError(
      fmt::format("holdfast: the request has more than {} fields", limit));
}

}  // namespace holdfast::server
