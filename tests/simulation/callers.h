// The clients with which the simulation calls a member or an agent (the local proxy that serves the
// etcd API from its copies of prefixes), apart from the client library: a plain etcd client, an
// HTTP client, and holdfastctl. All calls block the simulated thread.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"

namespace holdfast::simulation {

inline constexpr int kClientPort = 2379;
inline constexpr int kPeerPort = 2380;
inline constexpr int kAgentPort = 2479;
// The agent's port for readers that identify themselves with their own auth token.
inline constexpr int kAgentTokenPort = 2480;
// The password of every user.
inline constexpr char kPassword[] = "open-sesame";

// The status, response and trailing metadata of a gRPC call.
template <class Response>
struct RpcResult {
  absl::Status status;
  Response response = {};
  std::map<std::string, std::string> trailers = {};

  bool ok() const { return status.ok(); }
  const Response* operator->() const { return &response; }
};

// A gRPC stream with one etcd watch.
class WatchStream {
 public:
  virtual ~WatchStream() = default;
  // Waits for the next response. Returns false once the stream has ended.
  virtual bool Read(etcdserverpb::WatchResponse* response) = 0;
  virtual void RequestProgress() = 0;
  // Returns the stream's final status.
  // REQUIRES: Read has returned false.
  virtual absl::Status Finish() = 0;
};

// A plain etcd client for one endpoint. It logs in as `user`, unless that is empty. It does so with
// kPassword, before any call for which it has no token. Each call but Watch times out after 5 s.
class EtcdClient {
 public:
  EtcdClient(const std::string& address, std::string user);
  ~EtcdClient();

  RpcResult<etcdserverpb::RangeResponse> Range(const etcdserverpb::RangeRequest& request);
  // If `request_id` is not empty, it identifies the write within a write session, in which the
  // cluster applies a repeated request only once. It is sent as the metadata `holdfast-session`.
  RpcResult<etcdserverpb::PutResponse> Put(const etcdserverpb::PutRequest& request,
                                           const std::string& request_id = "");
  RpcResult<etcdserverpb::TxnResponse> Txn(const etcdserverpb::TxnRequest& request);
  // `seconds` is the TTL. With an `id` of 0, the server chooses the id.
  RpcResult<etcdserverpb::LeaseGrantResponse> GrantLease(int64_t seconds, int64_t id = 0);
  // Renews the lease once.
  RpcResult<etcdserverpb::LeaseKeepAliveResponse> KeepAlive(int64_t lease);
  RpcResult<etcdserverpb::LeaseRevokeResponse> RevokeLease(int64_t lease);
  RpcResult<etcdserverpb::HashKVResponse> Hash(int64_t revision);
  // Opens a stream and sends `request`. `lifetime` is the timeout of the stream, and may be
  // infinite.
  std::unique_ptr<WatchStream> Watch(const etcdserverpb::WatchCreateRequest& request,
                                     absl::Duration lifetime);
  // Opens a write session and returns its id, or 0 if the call fails.
  uint64_t OpenSession();
  void CloseSession(uint64_t session);
  // Logs in now, and keeps the token for later calls. Returns false if the login fails.
  bool LogIn(const std::string& password);
  // Drops the auth token, so that the next call logs in again.
  void ForgetToken();
  // Returns when its last successful login began.
  absl::Duration logged_in_at() const;

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

// Returns a range or watch request for `range`. An empty range means all keys, and one that ends
// with a slash means all keys with that prefix. Any other range is a single key.
template <class Request>
Request RequestFor(const std::string& range) {
  Request request;
  request.set_key(range.empty() ? std::string(1, '\0') : range);
  if (range.empty()) request.set_range_end(request.key());
  if (range.ends_with('/')) request.set_range_end(range.substr(0, range.size() - 1) + '0');
  return request;
}

struct HttpResult {
  int status = 0;                              // 0 if there was no response.
  std::map<std::string, std::string> headers;  // The names are in lower case.
  std::string body;
};

// Sends one HTTP/1.1 request. `request` is the method and the path, such as "GET /readyz".
// `headers` consists of complete lines, each with its line ending. A response whose body does not
// match its Content-Length counts as no response.
HttpResult CallHttp(const std::string& address, const std::string& request,
                    const std::string& headers = "", const std::string& body = "");

// The exit code, standard output and standard error of a holdfastctl command.
struct CommandResult {
  int exit_code = 0;
  std::string output;
  std::string errors;

  bool ok() const { return exit_code == 0; }
};

// Runs holdfastctl's own code on the calling thread. `arguments` excludes the program's name.
CommandResult RunHoldfastctl(std::vector<std::string> arguments);

}  // namespace holdfast::simulation
