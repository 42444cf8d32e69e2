// Parses the bytes of an HTTP/1.1 connection into requests, using Boost.Beast for the syntax. The
// "head" of a request is its request line and headers.
//
// The parser buffers the bytes that were added and not yet returned. If the caller adds bytes only
// after Next has returned kNeedMore, these are at most the last Add plus the size limit of a head.
//
// Only one thread at a time may use it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "wire/http/http_message.h"

namespace holdfast::server {

class HttpRequestParser {
 public:
  // Beyond a limit, Next returns kError with status 431. Set both, because 0 does not mean
  // unlimited.
  struct Limits {
    size_t max_head_bytes = 0;  // Also limits the trailers, and the size line of a chunk.
    size_t max_headers = 0;
  };
  struct Head {
    std::string method;
    std::string target;  // As in the request line, with the query and not decoded.
    HttpHeaders headers;
    bool is_http11 = false;
    bool keep_alive = false;  // Whether the client allows another request on this connection.
    std::optional<uint64_t> body_bytes;  // nullopt if the body is chunked.
  };
  // A request consists of one kHead, any number of kBody, and one kEnd. Nothing follows kError.
  enum class Event { kNeedMore, kHead, kBody, kEnd, kError };

  explicit HttpRequestParser(Limits limits);
  ~HttpRequestParser();

  void Add(std::string_view bytes);
  // Returns whether some added bytes have not been parsed yet.
  bool HasInput() const { return !unread().empty(); }
  // Parses the added bytes up to the next event. kNeedMore means that it needs another Add.
  Event Next();

  // Moves the head out. Call it once after kHead, before the next call of Next.
  Head TakeHead();
  // After kBody, returns the piece of the body. It is valid until the next call of Add or Next.
  std::string_view body() const { return body_; }
  // After kError, returns the response that explains the error to the client.
  const HttpResponse& error_response() const { return error_response_; }

 private:
  class Syntax;

  std::string_view unread() const { return std::string_view(input_).substr(read_); }
  Event NextHeadEvent();
  Event ParseHead();
  Event NextBodyEvent();
  Event Fail(int status, std::string_view why = "");

  const Limits limits_;
  std::string input_;
  size_t read_ = 0;                 // The consumed bytes of input_.
  std::string head_lines_;          // The head so far, with CRLF after each line.
  size_t head_bytes_ = 0;           // The size of the head as the client sent it.
  std::unique_ptr<Syntax> syntax_;  // Exists from a request's kHead to its kEnd.
  std::string_view body_;
  HttpResponse error_response_;
};

}  // namespace holdfast::server
