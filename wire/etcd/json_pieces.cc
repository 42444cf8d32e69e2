#include "wire/etcd/json_pieces.h"

#include <google/protobuf/message.h>
#include <google/protobuf/util/json_util.h>

#include <memory>
#include <string_view>

namespace holdfast::server {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;

// The low bits of a tag are the wire type, and the others are the field's number.
constexpr uint32_t kWireTypeBits = 3;
enum class WireType : uint8_t { kVarint = 0, kFixed64 = 1, kDelimited = 2, kFixed32 = 5 };
WireType WireTypeOf(uint32_t tag) {
  return static_cast<WireType>(tag & ((1U << kWireTypeBits) - 1));
}

absl::Status ErrMalformed() { return absl::InternalError("a response that cannot be parsed"); }

void AppendVarint(uint64_t value, std::string* to) {
  for (; value >= 0x80; value >>= 7) to->push_back(static_cast<char>(value | 0x80));
  to->push_back(static_cast<char>(value));
}

absl::Status PrintWhole(const Descriptor* type, const std::string& bytes, std::string* json) {
  const std::unique_ptr<google::protobuf::Message> message(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(type)->New());
  if (!message->ParseFromString(bytes)) return ErrMalformed();
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  const auto printed = google::protobuf::util::MessageToJsonString(*message, json, options);
  if (printed.ok()) return absl::OkStatus();
  return absl::InternalError(absl::string_view(printed.message().data(), printed.message().size()));
}

// Maps and Protobuf's own types, such as Duration, have special forms in JSON.
bool IsPlainMessage(const FieldDescriptor* field) {
  return field != nullptr && field->type() == FieldDescriptor::TYPE_MESSAGE && !field->is_map() &&
         field->message_type()->file()->package() != "google.protobuf";
}

}  // namespace

JsonPieces::JsonPieces(const Descriptor* type, const grpc::ByteBuffer& message, size_t piece_bytes)
    : piece_bytes_(piece_bytes),
      message_(message),
      open_({{.type = type, .end = static_cast<int>(message_.Length())}}) {}

absl::Status JsonPieces::AppendNext(std::string* json) {
  if (!message_.Valid()) return absl::InternalError("an empty response");
  if (message_.Length() <= piece_bytes_) {
    std::string bytes;
    std::string whole;
    if (!input_.ReadString(&bytes, open_.back().end)) return ErrMalformed();
    absl::Status status = PrintWhole(open_.back().type, bytes, &whole);
    *json += whole;
    open_.clear();
    return status;
  }
  const int begin = input_.CurrentPosition();
  if (begin == 0) *json += '{';
  while (!done()) {
    const int position = input_.CurrentPosition();
    if (position > open_.back().end) return ErrMalformed();
    if (position < open_.back().end) {
      if (static_cast<size_t>(position - begin) >= piece_bytes_) return WriteBatch(json);
      if (absl::Status status = ReadField(json); !status.ok()) return status;
      continue;
    }
    if (absl::Status status = WriteBatch(json); !status.ok()) return status;
    CloseList(json);
    *json += '}';
    open_.pop_back();
  }
  return absl::OkStatus();
}

// Adds the next value to the batch, or opens it if it is a large message.
absl::Status JsonPieces::ReadField(std::string* json) {
  const uint32_t tag = input_.ReadTag();
  uint32_t length = 0;
  if (tag == 0 || (WireTypeOf(tag) == WireType::kDelimited && !input_.ReadVarint32(&length)) ||
      int64_t{length} > open_.back().end - input_.CurrentPosition()) {
    return ErrMalformed();
  }
  const FieldDescriptor* const field =
      open_.back().type->FindFieldByNumber(static_cast<int>(tag >> kWireTypeBits));
  const bool opens = length > piece_bytes_ && IsPlainMessage(field);
  if (field != batch_field_ || opens) {
    if (absl::Status status = WriteBatch(json); !status.ok()) return status;
  }
  batch_field_ = field;
  if (!opens) return CopyValue(tag, length) ? absl::OkStatus() : ErrMalformed();
  BeginValue(field, json);
  *json += '{';
  open_.push_back(
      {.type = field->message_type(), .end = input_.CurrentPosition() + static_cast<int>(length)});
  return absl::OkStatus();
}

bool JsonPieces::CopyValue(uint32_t tag, uint32_t length) {
  AppendVarint(tag, &batch_);
  switch (WireTypeOf(tag)) {
    case WireType::kVarint: {
      uint64_t value = 0;
      if (!input_.ReadVarint64(&value)) return false;
      AppendVarint(value, &batch_);
      return true;
    }
    case WireType::kDelimited:
      AppendVarint(length, &batch_);
      break;
    case WireType::kFixed64:
      length = sizeof(uint64_t);
      break;
    case WireType::kFixed32:
      length = sizeof(uint32_t);
      break;
    default:
      return false;
  }
  batch_.resize(batch_.size() + length);
  return input_.ReadRaw(batch_.data() + batch_.size() - length, static_cast<int>(length));
}

// Protobuf prints the batch as {"name":VALUE} or {"name":[VALUES]}, or as {} if it has nothing to
// show.
absl::Status JsonPieces::WriteBatch(std::string* json) {
  if (batch_.empty()) return absl::OkStatus();
  std::string printed;
  absl::Status status = PrintWhole(open_.back().type, batch_, &printed);
  std::string().swap(batch_);
  const size_t colon = printed.find(':');
  if (!status.ok() || colon == std::string::npos) return status;
  std::string_view value = std::string_view(printed).substr(colon + 1, printed.size() - colon - 2);
  if (batch_field_->is_repeated()) value = value.substr(1, value.size() - 2);
  BeginValue(batch_field_, json);
  *json += value;
  return absl::OkStatus();
}

void JsonPieces::BeginValue(const FieldDescriptor* field, std::string* json) {
  OpenMessage& message = open_.back();
  if (field == message.last_field && field->is_repeated()) {
    *json += ',';
    return;
  }
  CloseList(json);
  if (message.last_field != nullptr) *json += ',';
  json->append("\"").append(field->name()).append("\":");
  if (field->is_repeated()) *json += field->is_map() ? '{' : '[';
  message.last_field = field;
}

void JsonPieces::CloseList(std::string* json) const {
  const FieldDescriptor* const field = open_.back().last_field;
  if (field != nullptr && field->is_repeated()) *json += field->is_map() ? '}' : ']';
}

}  // namespace holdfast::server
