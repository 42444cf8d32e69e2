// Turns the bytes of an HTTP/1.1 connection into requests. Boost.Beast does the syntax.
//
// It holds what was added and not yet returned. That is at most the last Add and the limit on a
// head, provided that the caller adds bytes only after Next has asked for more.
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "wire/http_message.h"

namespace holdfast::server {

class HttpRequestParser {
 public:
  struct Limits {
    size_t max_head_bytes = 0;  // also for the trailers, and for the line before a chunk
    size_t max_headers = 0;
  };
  struct Head {
    std::string method;
    std::string target;
    HttpHeaders headers;
    bool is_http11 = false;
    bool keep_alive = false;
    std::optional<uint64_t> body_bytes;  // nullopt: the body comes in chunks
  };
  // A request is one kHead, any number of kBody, and one kEnd. Nothing follows kFault.
  enum class Event { kNeedMore, kHead, kBody, kEnd, kFault };

  explicit HttpRequestParser(Limits limits);
  ~HttpRequestParser();

  void Add(std::string_view bytes);
  bool HasInput() const { return !unread().empty(); }
  Event Next();

  // After kHead.
  Head TakeHead();
  // After kBody. It is valid until the next call of Add or Next.
  std::string_view body() const { return body_; }
  // After kFault: the response that explains it.
  const HttpResponse& refusal() const { return refusal_; }

 private:
  class Syntax;

  std::string_view unread() const { return std::string_view(input_).substr(read_); }
  Event NextOfHead();
  Event ParseHead();
  Event NextOfBody();
  Event Fail(int status, std::string_view why = "");

  const Limits limits_;
  std::string input_;
  size_t read_ = 0;                 // of input_
  std::string head_lines_;          // the head so far, with CRLF after each line
  size_t head_bytes_ = 0;           // as they were sent
  std::unique_ptr<Syntax> syntax_;  // from a request's kHead to its kEnd
  std::string_view body_;
  HttpResponse refusal_;
};

}  // namespace holdfast::server
