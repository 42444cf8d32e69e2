#include "server/kv/exchange_codec.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <utility>

#include "base/check.h"
#include "base/proto_arena.h"
#include "base/proto_buffer.h"

namespace holdfast::server {
namespace {

using google::protobuf::Message;
using v1::ExchangePart;
using v1::ExchangeReplies;
using v1::ExchangeReply;

// Wire types (protobuf's encoding).
constexpr uint32_t kVarint = 0;
constexpr uint32_t kBytes = 2;

size_t VarintBytes(uint64_t value) { return (std::bit_width(value | 1) + 6) / 7; }

// Adds room to a string, which the functions below have to fill exactly.
class FieldWriter {
 public:
  FieldWriter(std::string* out, size_t bytes) {
    out->resize(out->size() + bytes);
    end_ = out->data() + out->size();
    at_ = end_ - bytes;
  }
  ~FieldWriter() { CHECK(at_ == end_); }
  FieldWriter(const FieldWriter&) = delete;
  FieldWriter& operator=(const FieldWriter&) = delete;

  void Append(std::string_view bytes) { at_ = std::copy(bytes.begin(), bytes.end(), at_); }
  void PutVarint(uint64_t value) {
    char* at = at_;
    for (; value >= 0x80; value >>= 7) *at++ = static_cast<char>(value | 0x80);
    *at++ = static_cast<char>(value);
    at_ = at;
  }

 private:
  char* at_;
  char* end_;
};

constexpr uint32_t Tag(int field, uint32_t type) {
  return static_cast<uint32_t>(field) << 3 | type;
}

// A field with its default value is not sent, as generated code has it.
size_t NumberBytes(int field, uint64_t value) {
  return value == 0 ? 0 : VarintBytes(Tag(field, kVarint)) + VarintBytes(value);
}
void PutNumber(int field, uint64_t value, FieldWriter* out) {
  if (value == 0) return;
  out->PutVarint(Tag(field, kVarint));
  out->PutVarint(value);
}

size_t FieldBytes(int field, size_t size) {
  return VarintBytes(Tag(field, kBytes)) + VarintBytes(size) + size;
}
void PutHead(int field, size_t size, FieldWriter* out) {
  out->PutVarint(Tag(field, kBytes));
  out->PutVarint(size);
}
size_t TextBytes(int field, std::string_view text) {
  return text.empty() ? 0 : FieldBytes(field, text.size());
}
void PutText(int field, std::string_view text, FieldWriter* out) {
  if (text.empty()) return;
  PutHead(field, text.size(), out);
  out->Append(text);
}

// Of the header, only the revision is told with each reply.
using Header = etcdserverpb::ResponseHeader;
size_t HeaderBytes(int64_t revision) {
  return NumberBytes(Header::kRevisionFieldNumber, static_cast<uint64_t>(revision));
}
void PutHeader(int field, int64_t revision, FieldWriter* out) {
  PutHead(field, HeaderBytes(revision), out);
  PutNumber(Header::kRevisionFieldNumber, static_cast<uint64_t>(revision), out);
}

size_t KvBytes(const storage::KeyValueView& kv) {
  using Kv = mvccpb::KeyValue;
  return TextBytes(Kv::kKeyFieldNumber, kv.key) +
         NumberBytes(Kv::kCreateRevisionFieldNumber, static_cast<uint64_t>(kv.create_revision)) +
         NumberBytes(Kv::kModRevisionFieldNumber, static_cast<uint64_t>(kv.mod_revision)) +
         NumberBytes(Kv::kVersionFieldNumber, static_cast<uint64_t>(kv.version)) +
         TextBytes(Kv::kValueFieldNumber, kv.value) +
         NumberBytes(Kv::kLeaseFieldNumber, static_cast<uint64_t>(kv.lease)) +
         NumberBytes(Kv::kHoldfastExpiresFieldNumber, static_cast<uint64_t>(kv.expires)) +
         TextBytes(Kv::kHoldfastMetadataFieldNumber, kv.metadata);
}
void PutKv(const storage::KeyValueView& kv, FieldWriter* out) {
  using Kv = mvccpb::KeyValue;
  PutText(Kv::kKeyFieldNumber, kv.key, out);
  PutNumber(Kv::kCreateRevisionFieldNumber, static_cast<uint64_t>(kv.create_revision), out);
  PutNumber(Kv::kModRevisionFieldNumber, static_cast<uint64_t>(kv.mod_revision), out);
  PutNumber(Kv::kVersionFieldNumber, static_cast<uint64_t>(kv.version), out);
  PutText(Kv::kValueFieldNumber, kv.value, out);
  PutNumber(Kv::kLeaseFieldNumber, static_cast<uint64_t>(kv.lease), out);
  PutNumber(Kv::kHoldfastExpiresFieldNumber, static_cast<uint64_t>(kv.expires), out);
  PutText(Kv::kHoldfastMetadataFieldNumber, kv.metadata, out);
}

// An optional field is sent with its default value too.
size_t OptionalBytes(int field, std::optional<uint64_t> value) {
  return value.has_value() ? VarintBytes(Tag(field, kVarint)) + VarintBytes(*value) : 0;
}
void PutOptional(int field, std::optional<uint64_t> value, FieldWriter* out) {
  if (!value.has_value()) return;
  out->PutVarint(Tag(field, kVarint));
  out->PutVarint(*value);
}

}  // namespace

v1::ExchangeRequests* ParseExchangeRequests(grpc::ByteBuffer* bytes,
                                            google::protobuf::Arena* arena) {
  auto* requests = base::NewInArena<v1::ExchangeRequests>(arena);
  const bool parsed = base::ParseFromBuffer(*bytes, requests);
  bytes->Clear();
  return parsed ? requests : nullptr;
}

void AppendGetResponse(const storage::KeyValueView* kv, int64_t revision, std::string* out) {
  using Response = etcdserverpb::RangeResponse;
  const size_t kv_bytes = kv == nullptr ? 0 : KvBytes(*kv);
  FieldWriter writer(out, FieldBytes(Response::kHeaderFieldNumber, HeaderBytes(revision)) +
                              (kv == nullptr ? 0
                                             : FieldBytes(Response::kKvsFieldNumber, kv_bytes) +
                                                   NumberBytes(Response::kCountFieldNumber, 1)));
  PutHeader(Response::kHeaderFieldNumber, revision, &writer);
  if (kv == nullptr) return;
  PutHead(Response::kKvsFieldNumber, kv_bytes, &writer);
  PutKv(*kv, &writer);
  PutNumber(Response::kCountFieldNumber, 1, &writer);
}

void EncodedRecords::Add(const storage::KeyValueView& kv) {
  // With its terminator, a chunk has one of the allocator's sizes.
  constexpr size_t kChunkBytes = (size_t{128} << 10) - 1;
  constexpr int kField = etcdserverpb::RangeResponse::kKvsFieldNumber;
  const size_t kv_bytes = KvBytes(kv);
  const size_t bytes = FieldBytes(kField, kv_bytes);
  // The first chunk grows, because most responses are small.
  const size_t room = full_chunks_.empty() ? kChunkBytes : chunk_.capacity();
  if (!chunk_.empty() && chunk_.size() + bytes > room) {
    full_chunks_.Append(std::exchange(chunk_, {}));
    // A large record gets a chunk of its own size, so that little of any chunk stays unused.
    chunk_.reserve(bytes > kChunkBytes / 8 ? bytes : kChunkBytes);
  }
  FieldWriter writer(&chunk_, bytes);
  PutHead(kField, kv_bytes, &writer);
  PutKv(kv, &writer);
}

absl::Cord EncodedRecords::Finish(etcdserverpb::RangeResponse response) && {
  etcdserverpb::RangeResponse first_field;
  first_field.set_allocated_header(response.release_header());
  absl::Cord encoded(first_field.SerializeAsString());
  encoded.Append(std::move(full_chunks_));
  encoded.Append(std::move(chunk_));
  encoded.Append(response.SerializeAsString());
  return encoded;
}

absl::Cord EncodeWithRange(const ExchangeReply& reply, absl::Cord response) {
  std::string start = reply.SerializeAsString();
  {
    const size_t bytes = response.size();
    FieldWriter writer(&start, FieldBytes(ExchangeReply::kRangeFieldNumber, bytes) - bytes);
    PutHead(ExchangeReply::kRangeFieldNumber, bytes, &writer);
  }
  response.Prepend(std::move(start));
  return response;
}

void AppendRangeReply(uint64_t id, std::string_view response, const ReplyFreshness& fresh,
                      std::string* out) {
  const auto source = static_cast<uint64_t>(fresh.source);
  const size_t bytes = NumberBytes(ExchangeReply::kIdFieldNumber, id) +
                       FieldBytes(ExchangeReply::kRangeFieldNumber, response.size()) +
                       OptionalBytes(ExchangeReply::kAgeMsFieldNumber, fresh.age_ms) +
                       NumberBytes(ExchangeReply::kSourceFieldNumber, source);
  FieldWriter writer(out, FieldBytes(ExchangeReplies::kRepliesFieldNumber, bytes));
  PutHead(ExchangeReplies::kRepliesFieldNumber, bytes, &writer);
  PutNumber(ExchangeReply::kIdFieldNumber, id, &writer);
  PutHead(ExchangeReply::kRangeFieldNumber, response.size(), &writer);
  writer.Append(response);
  PutOptional(ExchangeReply::kAgeMsFieldNumber, fresh.age_ms, &writer);
  PutNumber(ExchangeReply::kSourceFieldNumber, source, &writer);
}

void AppendPutReply(uint64_t id, int64_t revision, std::optional<bool> deduplicated,
                    std::string* out) {
  using Response = etcdserverpb::PutResponse;
  const size_t response = FieldBytes(Response::kHeaderFieldNumber, HeaderBytes(revision));
  const size_t bytes = NumberBytes(ExchangeReply::kIdFieldNumber, id) +
                       FieldBytes(ExchangeReply::kPutFieldNumber, response) +
                       OptionalBytes(ExchangeReply::kDeduplicatedFieldNumber, deduplicated);
  FieldWriter writer(out, FieldBytes(ExchangeReplies::kRepliesFieldNumber, bytes));
  PutHead(ExchangeReplies::kRepliesFieldNumber, bytes, &writer);
  PutNumber(ExchangeReply::kIdFieldNumber, id, &writer);
  PutHead(ExchangeReply::kPutFieldNumber, response, &writer);
  PutHeader(Response::kHeaderFieldNumber, revision, &writer);
  PutOptional(ExchangeReply::kDeduplicatedFieldNumber, deduplicated, &writer);
}

void AppendReply(const ExchangeReply& reply, std::string* out) {
  const size_t bytes = reply.ByteSizeLong();
  {
    FieldWriter writer(out, FieldBytes(ExchangeReplies::kRepliesFieldNumber, bytes) - bytes);
    PutHead(ExchangeReplies::kRepliesFieldNumber, bytes, &writer);
  }
  CHECK(reply.AppendToString(out));
}

void AppendPart(uint64_t id, const absl::Cord& bytes, bool last, std::string* out) {
  constexpr int kField = ExchangePart::kBytesFieldNumber;
  const size_t part = NumberBytes(ExchangePart::kIdFieldNumber, id) +
                      (bytes.empty() ? 0 : FieldBytes(kField, bytes.size())) +
                      NumberBytes(ExchangePart::kLastFieldNumber, last ? 1 : 0);
  FieldWriter writer(out, FieldBytes(ExchangeReplies::kPartsFieldNumber, part));
  PutHead(ExchangeReplies::kPartsFieldNumber, part, &writer);
  PutNumber(ExchangePart::kIdFieldNumber, id, &writer);
  if (!bytes.empty()) PutHead(kField, bytes.size(), &writer);
  for (const absl::string_view chunk : bytes.Chunks()) writer.Append({chunk.data(), chunk.size()});
  PutNumber(ExchangePart::kLastFieldNumber, last ? 1 : 0, &writer);
}

}  // namespace holdfast::server
