#include "wire/http/http_request_parser.h"

// Beast 1.74 wrongly asserts that the end of an empty chunked body arrives in one piece.
#define BOOST_DISABLE_ASSERTS
#include <boost/beast/http/basic_parser.hpp>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"

namespace holdfast::server {
namespace {

namespace beast = boost::beast;

constexpr int kBadRequest = 400;
constexpr int kHeadTooLarge = 431;
constexpr std::string_view kBadMethod = "invalid HTTP method";

std::string_view FromBeast(beast::string_view text) { return {text.data(), text.size()}; }

std::string Explain(const beast::error_code& error) {
  if (error == beast::http::error::bad_method) return std::string(kBadMethod);
  if (error == beast::http::error::bad_field) {
    return "a header name is empty, or contains a space or another invalid character";
  }
  return error.message();
}

}  // namespace

// Parses one request.
class HttpRequestParser::Syntax final : public beast::http::basic_parser<true> {
 public:
  explicit Syntax(const Limits& limits) : max_headers_(limits.max_headers) {
    // The head may have grown by a CR in each line, and newer releases add the trailers to it.
    header_limit(static_cast<uint32_t>(3 * limits.max_head_bytes));
    body_limit(UINT64_MAX);  // The caller knows the limit for each request.
  }

  Head head;
  bool has_transfer_encoding = false;
  std::string_view body;

  // Only newer releases have this callback, so it cannot say `override`. Trailers are not kept.
  void on_trailer_field_impl(beast::http::field, beast::string_view, beast::string_view,
                             beast::error_code&) {}

 private:
  void on_request_impl(beast::http::verb /*verb*/, beast::string_view method,
                       beast::string_view target, int version,
                       beast::error_code& /*error*/) override {
    constexpr int kHttp11 = 11;
    head.method = FromBeast(method);
    head.target = FromBeast(target);
    head.is_http11 = version == kHttp11;
  }
  void on_field_impl(beast::http::field field, beast::string_view name, beast::string_view value,
                     beast::error_code& error) override {
    if (is_header_done()) return;  // Ignore trailers.
    if (head.headers.size() == max_headers_) {
      error = beast::http::error::header_limit;
      return;
    }
    has_transfer_encoding |= field == beast::http::field::transfer_encoding;
    head.headers.emplace_back(FromBeast(name), FromBeast(value));
  }
  size_t on_body_impl(beast::string_view bytes, beast::error_code& /*error*/) override {
    body = FromBeast(bytes);
    return bytes.size();
  }
  size_t on_chunk_body_impl(uint64_t /*remain*/, beast::string_view bytes,
                            beast::error_code& error) override {
    return on_body_impl(bytes, error);
  }

  void on_response_impl(int, beast::string_view, int, beast::error_code&) override {}
  void on_header_impl(beast::error_code&) override {}
  void on_body_init_impl(const boost::optional<uint64_t>&, beast::error_code&) override {}
  void on_chunk_header_impl(uint64_t, beast::string_view, beast::error_code&) override {}
  void on_finish_impl(beast::error_code&) override {}

  const size_t max_headers_;
};

HttpRequestParser::HttpRequestParser(Limits limits) : limits_(limits) {}
HttpRequestParser::~HttpRequestParser() = default;

void HttpRequestParser::Add(std::string_view bytes) {
  input_.erase(0, std::exchange(read_, 0));
  input_ += bytes;
}

HttpRequestParser::Event HttpRequestParser::Next() {
  return syntax_ == nullptr ? NextHeadEvent() : NextBodyEvent();
}

HttpRequestParser::Head HttpRequestParser::TakeHead() { return std::move(syntax_->head); }

// Like etcd, we accept a bare LF at the end of a line, and empty lines before a request (RFC 9112,
// section 2.2). Beast accepts neither, so the lines are collected here.
HttpRequestParser::Event HttpRequestParser::NextHeadEvent() {
  while (HasInput()) {
    const char first = unread().front();
    const bool skip = head_lines_.empty() && (first == '\r' || first == '\n');
    // Reject other protocols immediately, because they may never send an empty line.
    if (head_lines_.empty() && !skip && !absl::ascii_isupper(first)) {
      return Fail(kBadRequest, kBadMethod);
    }
    const std::string_view line = unread().substr(0, skip ? 0 : unread().find('\n'));
    const bool is_whole = line.size() < unread().size();
    const size_t bytes = line.size() + (is_whole ? 1 : 0);
    read_ += bytes;
    head_bytes_ += bytes;
    if (head_bytes_ > limits_.max_head_bytes) return Fail(kHeadTooLarge);
    head_lines_ += line;
    if (skip || !is_whole) continue;
    head_lines_ += head_lines_.ends_with('\r') ? "\n" : "\r\n";
    if (head_lines_.ends_with("\r\n\r\n")) return ParseHead();
  }
  return Event::kNeedMore;
}

HttpRequestParser::Event HttpRequestParser::ParseHead() {
  std::string lines;
  lines.swap(head_lines_);
  head_bytes_ = 0;
  syntax_ = std::make_unique<Syntax>(limits_);
  beast::error_code error;
  syntax_->put(boost::asio::const_buffer(lines.data(), lines.size()), error);
  if (error == beast::http::error::header_limit) return Fail(kHeadTooLarge);
  if (error) return Fail(kBadRequest, Explain(error));
  Head& head = syntax_->head;
  if (std::ranges::any_of(head.method, absl::ascii_islower)) return Fail(kBadRequest, kBadMethod);
  // Beast would treat the body as the next request (RFC 9112, section 6.3).
  if (syntax_->has_transfer_encoding && !syntax_->chunked()) {
    return Fail(kBadRequest, "the last transfer encoding is not chunked");
  }
  head.keep_alive = syntax_->keep_alive();
  if (!syntax_->chunked()) head.body_bytes = syntax_->content_length().value_or(0);
  return Event::kHead;
}

HttpRequestParser::Event HttpRequestParser::NextBodyEvent() {
  while (!syntax_->is_done()) {
    if (!HasInput()) return Event::kNeedMore;
    beast::error_code error;
    read_ += syntax_->put(boost::asio::const_buffer(unread().data(), unread().size()), error);
    if (error == beast::http::error::need_more) {
      return unread().size() > limits_.max_head_bytes ? Fail(kHeadTooLarge) : Event::kNeedMore;
    }
    if (error == beast::http::error::header_limit) return Fail(kHeadTooLarge);
    if (error) return Fail(kBadRequest, Explain(error));
    body_ = std::exchange(syntax_->body, {});
    if (!body_.empty()) return Event::kBody;
  }
  syntax_.reset();
  return Event::kEnd;
}

HttpRequestParser::Event HttpRequestParser::Fail(int status, std::string_view why) {
  error_response_ = RejectionResponse(status, why);
  return Event::kError;
}

}  // namespace holdfast::server
