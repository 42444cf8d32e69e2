#include "wire/etcd/gateway_codec.h"

#include <fmt/format.h>
#include <google/protobuf/message.h>
#include <google/protobuf/util/json_util.h>
#include <grpc/grpc.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <chrono>
#include <nlohmann/json.hpp>
#include <optional>

#include "absl/time/time.h"
#include "base/strings.h"
#include "wire/etcd/gateway_json.h"
#include "wire/etcd/json_pieces.h"
#include "wire/grpc/framing.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kMetadataPrefix = "grpc-metadata-";
constexpr std::string_view kBearer = "Bearer ";

std::string Lower(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return lower;
}

grpc_slice Borrow(std::string_view text) {
  return grpc_slice_from_static_buffer(text.data(), text.size());
}

// Services get only what a gRPC client could have sent as text.
bool Legal(std::string_view key, std::string_view value) {
  return grpc_header_key_is_legal(Borrow(key)) != 0 &&
         grpc_header_nonbin_value_is_legal(Borrow(value)) != 0 &&
         grpc_is_binary_header(Borrow(key)) == 0;
}

void Add(LocalCallOptions* terms, const std::string& key, std::string_view value) {
  if (Legal(key, value)) terms->metadata.emplace_back(key, value);
}

std::string Quoted(const std::string& text) {
  return nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

}  // namespace

int HttpStatusOf(grpc::StatusCode code) {
  switch (code) {
    case grpc::StatusCode::OK:
      return 200;
    case grpc::StatusCode::CANCELLED:
      return 408;
    case grpc::StatusCode::INVALID_ARGUMENT:
    case grpc::StatusCode::FAILED_PRECONDITION:
    case grpc::StatusCode::OUT_OF_RANGE:
      return 400;
    case grpc::StatusCode::DEADLINE_EXCEEDED:
      return 504;
    case grpc::StatusCode::NOT_FOUND:
      return 404;
    case grpc::StatusCode::ALREADY_EXISTS:
    case grpc::StatusCode::ABORTED:
      return 409;
    case grpc::StatusCode::PERMISSION_DENIED:
      return 403;
    case grpc::StatusCode::UNAUTHENTICATED:
      return 401;
    case grpc::StatusCode::RESOURCE_EXHAUSTED:
      return 429;
    case grpc::StatusCode::UNIMPLEMENTED:
      return 501;
    case grpc::StatusCode::UNAVAILABLE:
      return 503;
    default:
      return 500;
  }
}

absl::StatusOr<grpc::ByteBuffer> JsonToGrpc(const google::protobuf::Descriptor* type,
                                            std::string_view json, size_t max_fields) {
  const std::unique_ptr<google::protobuf::Message> message(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(type)->New());
  const bool blank =
      std::ranges::all_of(json, [](unsigned char c) { return std::isspace(c) != 0; });
  if (!blank) {
    const auto strict = StrictJson(type, json, max_fields);
    if (!strict.ok()) return strict.status();
    google::protobuf::util::JsonParseOptions options;
    options.ignore_unknown_fields = true;
    const auto parsed =
        google::protobuf::util::JsonStringToMessage(*strict, message.get(), options);
    if (!parsed.ok()) {
      return absl::InvalidArgumentError(
          absl::string_view(parsed.message().data(), parsed.message().size()));
    }
  }
  const grpc::Slice slice(message->SerializeAsString());
  return grpc::ByteBuffer(&slice, 1);
}

absl::StatusOr<std::string> GrpcToJson(const google::protobuf::Descriptor* type,
                                       const grpc::ByteBuffer& bytes) {
  std::string json;
  json.reserve(2 * bytes.Length());
  for (JsonPieces pieces(type, bytes); !pieces.done();) {
    if (absl::Status status = pieces.AppendNext(&json); !status.ok()) return status;
  }
  return json;
}

HttpResponse ErrorResponse(const grpc::Status& status) {
  const std::string text = Quoted(status.error_message());
  return {.status = HttpStatusOf(status.error_code()),
          .content_type = "application/json",
          .body = fmt::format(R"({{"error":{},"code":{},"message":{}}})", text,
                              static_cast<int>(status.error_code()), text)};
}

std::string StreamErrorLine(const grpc::Status& status) {
  const int http = HttpStatusOf(status.error_code());
  return fmt::format(
      R"({{"error":{{"grpc_code":{},"http_code":{},"message":{},"http_status":"{}"}}}})"
      "\n",
      static_cast<int>(status.error_code()), http, Quoted(status.error_message()),
      ReasonPhrase(http));
}

LocalCallOptions TermsOfRequest(const HttpRequest& request) {
  LocalCallOptions terms = {.caller = {.certificates = request.certificates},
                            .peer = request.peer,
                            .certificate_name = request.certificate_name,
                            .max_response_bytes = kHttpResponseBytesMax};
  for (const auto& [name, value] : request.headers) {
    const std::string lower = Lower(name);
    if (lower == "authorization") {
      Add(&terms, "authorization", value);
      const std::string_view token = value;
      Add(&terms, "token", token.starts_with(kBearer) ? token.substr(kBearer.size()) : token);
    } else if (lower.starts_with(kMetadataPrefix)) {
      const std::string key = lower.substr(kMetadataPrefix.size());
      // What gRPC sets itself must not stand twice.
      const bool reserved = key.starts_with("grpc-") || key == "te" || key == "content-type" ||
                            key == "user-agent" || key == "host";
      if (!reserved) Add(&terms, key, value);
    } else if (lower == "accept") {
      Add(&terms, "grpcgateway-accept", value);
    } else if (lower == "grpc-timeout") {
      if (const auto timeout = ParseGrpcTimeout(value)) terms.timeout = absl::FromChrono(*timeout);
    }
  }
  return terms;
}

absl::Status JsonSplitter::Add(std::string_view piece, std::vector<std::string>* objects) {
  for (const char c : piece) {
    if (depth_ == 0) {
      if (std::isspace(static_cast<unsigned char>(c)) != 0) continue;
      if (c != '{') {
        return absl::InvalidArgumentError(
            fmt::format("invalid character '{}' looking for beginning of value",
                        base::Printable(std::string_view(&c, 1))));
      }
    }
    if (object_.size() == max_bytes_) {
      return absl::ResourceExhaustedError("a message of the request is too large");
    }
    object_ += c;
    if (in_string_) {
      if (escaped_) {
        escaped_ = false;
      } else if (c == '\\') {
        escaped_ = true;
      } else if (c == '"') {
        in_string_ = false;
      }
    } else if (c == '"') {
      in_string_ = true;
    } else if (c == '{' || c == '[') {
      ++depth_;
    } else if ((c == '}' || c == ']') && --depth_ == 0) {
      objects->push_back(std::exchange(object_, {}));
    }
  }
  return absl::OkStatus();
}

absl::Status JsonSplitter::End() const {
  return depth_ == 0 ? absl::OkStatus() : absl::InvalidArgumentError("unexpected EOF");
}

}  // namespace holdfast::server
