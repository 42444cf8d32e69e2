// The ways in which the workload calls a member or an agent, apart from the client library: as a
// plain etcd client, by HTTP, and with holdfastctl. All calls block the simulated thread.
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
inline constexpr int kAgentTokenPort = 2480;
// Of every user.
inline constexpr char kPassword[] = "open-sesame";

template <class Response>
struct Answer {
  absl::Status status;
  Response response = {};
  std::map<std::string, std::string> trailers = {};

  bool ok() const { return status.ok(); }
  const Response* operator->() const { return &response; }
};

class WatchStream {
 public:
  virtual ~WatchStream() = default;
  // False once the stream has ended.
  virtual bool Read(etcdserverpb::WatchResponse* response) = 0;
  virtual void RequestProgress() = 0;
  // REQUIRES: Read has returned false.
  virtual absl::Status Finish() = 0;
};

// A plain etcd client of one endpoint. It logs in as `user`, unless that is empty.
class EtcdClient {
 public:
  EtcdClient(const std::string& address, std::string user);
  ~EtcdClient();

  Answer<etcdserverpb::RangeResponse> Range(const etcdserverpb::RangeRequest& request);
  // `request_id` is that of a write session.
  Answer<etcdserverpb::PutResponse> Put(const etcdserverpb::PutRequest& request,
                                        const std::string& request_id = "");
  Answer<etcdserverpb::TxnResponse> Txn(const etcdserverpb::TxnRequest& request);
  Answer<etcdserverpb::LeaseGrantResponse> GrantLease(int64_t seconds, int64_t id = 0);
  Answer<etcdserverpb::LeaseKeepAliveResponse> KeepAlive(int64_t lease);
  Answer<etcdserverpb::LeaseRevokeResponse> RevokeLease(int64_t lease);
  Answer<etcdserverpb::HashKVResponse> Hash(int64_t revision);
  std::unique_ptr<WatchStream> Watch(const etcdserverpb::WatchCreateRequest& request,
                                     absl::Duration lifetime);
  // Returns 0 if it fails.
  uint64_t OpenSession();
  void CloseSession(uint64_t session);
  bool LogIn(const std::string& password);
  // The next call logs in again.
  void ForgetToken();

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

// For a range as Timeline defines it.
template <class Request>
Request RequestFor(const std::string& range) {
  Request request;
  request.set_key(range.empty() ? std::string(1, '\0') : range);
  if (range.empty()) request.set_range_end(request.key());
  if (range.ends_with('/')) request.set_range_end(range.substr(0, range.size() - 1) + '0');
  return request;
}

struct HttpAnswer {
  int status = 0;                              // 0: there was no response.
  std::map<std::string, std::string> headers;  // The names are in lower case.
  std::string body;
};

// `request` is the method and the path. `headers` are whole lines.
HttpAnswer CallHttp(const std::string& address, const std::string& request,
                    const std::string& headers = "", const std::string& body = "");

struct CommandResult {
  int exit_code = 0;
  std::string output;
  std::string errors;

  bool ok() const { return exit_code == 0; }
};

// Runs holdfastctl's own code on the calling thread.
CommandResult RunHoldfastctl(std::vector<std::string> arguments);

}  // namespace holdfast::simulation
