// Converts a serialized Protobuf message to JSON, one piece at a time. Protobuf's own conversion
// takes up to ten times the size of a message, so it is given only small parts of a large one.
//
// The pieces add up to what Protobuf prints for the whole message, if each field is stored in one
// run, as every serializer does. Only one thread at a time may use an object.
#pragma once

#include <google/protobuf/descriptor.h>
#include <google/protobuf/io/coded_stream.h>
#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/proto_buffer_reader.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/status.h"

namespace holdfast::server {

class JsonPieces {
 public:
  // About so many bytes of the message make one piece. A larger string is not divided.
  static constexpr size_t kPieceBytes = size_t{64} << 10;

  JsonPieces(const google::protobuf::Descriptor* type, const grpc::ByteBuffer& message,
             size_t piece_bytes = kPieceBytes);

  bool done() const { return open_.empty(); }
  // Returns Internal if the bytes are no such message.
  // REQUIRES: !done(), and no earlier call has failed.
  absl::Status AppendNext(std::string* json);

 private:
  // A message whose opening brace has been written, or is about to be.
  struct OpenMessage {
    const google::protobuf::Descriptor* type = nullptr;
    int end = 0;  // The position in the input.
    // The field that was written last. If it is repeated, its list is not closed yet.
    const google::protobuf::FieldDescriptor* last_field = nullptr;
  };

  absl::Status ReadField(std::string* json);
  bool CopyValue(uint32_t tag, uint32_t length);
  absl::Status WriteBatch(std::string* json);
  void BeginValue(const google::protobuf::FieldDescriptor* field, std::string* json);
  void CloseList(std::string* json) const;

  const size_t piece_bytes_;
  grpc::ByteBuffer message_;
  grpc::ProtoBufferReader reader_{&message_};
  google::protobuf::io::CodedInputStream input_{&reader_};
  std::vector<OpenMessage> open_;
  // Values of one field of the innermost open message that have been read but not written.
  std::string batch_;
  const google::protobuf::FieldDescriptor* batch_field_ = nullptr;
};

}  // namespace holdfast::server
