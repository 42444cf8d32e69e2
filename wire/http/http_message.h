// What an HTTP request and its answer are made of.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "wire/net/caller.h"

namespace holdfast::server {

using HttpHeaders = std::vector<std::pair<std::string, std::string>>;

struct HttpRequest {
  std::string method;                                      // in capitals
  std::string path;                                        // percent-decoded, without the query
  std::vector<std::pair<std::string, std::string>> query;  // decoded, in order
  HttpHeaders headers;                                     // as written, in order
  std::string body;                   // of a request whose body is streamed: empty
  bool tls = false;                   // it came under TLS
  std::string peer = {};              // HOST:PORT
  std::string certificate_name = {};  // as Socket::CertificateName
  CallerCertificates certificates = {};
  std::string raw_path = {};  // as it was written, for routes in which %2F is not a slash

  // The first with that name; empty if there is none.
  std::string_view Header(std::string_view name) const;
  std::string_view Query(std::string_view name) const;
  bool HasQuery(std::string_view name) const;
};

struct HttpResponse {
  int status = 200;
  std::string content_type = "text/plain; charset=utf-8";
  std::string body;
  HttpHeaders headers = {};
  // In place of the usual reason phrase. REQUIRES: printable ASCII. HTTP/2 has none.
  std::string reason = {};
  // The connection keeps this until the client has taken the body, or has gone.
  std::shared_ptr<void> held_until_sent = nullptr;
  // For a streamed response, the connection adds to this what the client has taken. It may be null.
  std::shared_ptr<std::atomic<uint64_t>> sent_bytes = nullptr;
  bool ends_connection = false;  // Only in HTTP/1.1, and only for a response that is not streamed.
};

// As Go's http.Error writes it, for etcd's clients match such texts.
HttpResponse PlainError(int status, std::string_view text);

// Returns etcd's response to OPTIONS, by which proxies see whether a port answers at all.
HttpResponse OptionsResponse();

// Returns the response to a request that no handler sees. Its body is the status in words, followed
// by `why` if that is not empty.
HttpResponse RejectionResponse(int status, std::string_view why = "");

// The path of a request line, and what its query says. False: not a path.
bool ParseTarget(std::string_view target, HttpRequest* request);

// What makes a request's head one that nobody may guess about (RFC 9112, 3.2 and 5.1); empty:
// nothing. `needs_host`: from HTTP/1.1 on.
std::string_view HeadFault(const HttpRequest& request, bool needs_host);

// Where a path with empty steps (//version, from an address that ends in a slash) is meant to lead,
// the query included; empty: there are none.
std::string WithoutEmptySteps(std::string_view target);

bool EqualsIgnoringCase(std::string_view a, std::string_view b);
std::string_view ReasonPhrase(int status);
// Now, for the header Date.
std::string HttpDate();

// The head of an answer in HTTP/1.1. `length` < 0: none is told (chunked, or until the end).
// `connection`: what becomes of it; empty: it stays, as HTTP/1.1 takes for granted.
std::string EncodeHead(const HttpResponse& response, int64_t length, bool chunked,
                       std::string_view connection);

}  // namespace holdfast::server
