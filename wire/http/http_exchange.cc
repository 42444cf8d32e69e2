#include "wire/http/http_exchange.h"

#include <utility>

#include "base/log.h"

namespace holdfast::server {

HttpExchange::~HttpExchange() {
  if (responded_) return;
  LOG_ERROR("an HTTP handler finished without sending a response");
  Send(PlainError(500, "500 Internal Server Error"));
  End();
}

HttpResponse HttpExchange::WithHeaders(HttpResponse response) const {
  response.headers.insert(response.headers.end(), response_headers.begin(), response_headers.end());
  return response;
}

void HttpExchange::Send(HttpResponse response) {
  responded_ = true;
  dispatch_([whole = WithHeaders(std::move(response))](HttpResponder& to) { to.Send(whole); });
}

void HttpExchange::Begin(HttpResponse head) {
  head.headers.emplace_back("X-Accel-Buffering", "no");  // nginx would hold back the events.
  dispatch_([whole = WithHeaders(std::move(head))](HttpResponder& to) { to.Begin(whole); });
}

bool HttpExchange::Write(std::string chunk) {
  const bool full = buffered_.fetch_add(chunk.size()) + chunk.size() > stream_buffer_bytes_;
  // Set this before the chunk is posted, because writing the chunk is what triggers on_drained.
  if (full) wants_drain_ = true;
  dispatch_([chunk = std::move(chunk)](HttpResponder& to) { to.Write(chunk); });
  return !full;
}

void HttpExchange::End() {
  responded_ = true;
  dispatch_([](HttpResponder& to) { to.End(); });
}

void HttpExchange::Abort() {
  responded_ = true;
  dispatch_([](HttpResponder& to) { to.Abort(); });
}

void HttpExchange::NotifyDrained(size_t bytes) {
  buffered_ -= bytes;
  if (wants_drain_.exchange(false) && callbacks.on_drained) callbacks.on_drained();
}

void HttpExchange::NotifyBody(std::string_view piece, bool last) {
  // A handler that rejects the rest of the body has responded, or is about to.
  if (callbacks.on_body && !callbacks.on_body(piece, last)) callbacks.on_body = nullptr;
}

void HttpExchange::NotifyClosed() const {
  if (callbacks.on_closed) callbacks.on_closed();
}

}  // namespace holdfast::server
