// What holdfastctl asks of the members about the membership itself.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "ctl/common/commands.h"
#include "etcd/rpc.pb.h"

namespace holdfast::ctl {

// One change, or a hand-over of leadership. Which fields count depends on `kind`.
struct MemberRequest {
  enum class Kind { kAdd, kRemove, kPromote, kUpdate, kReplace, kDemote };
  Kind kind = Kind::kAdd;
  uint64_t id = 0;
  std::vector<std::string> peer_urls;
  bool learner = false;
};

struct MemberAnswer {
  etcdserverpb::ResponseHeader header;
  etcdserverpb::Member member;  // the new one, if any
  std::vector<etcdserverpb::Member> members;
};

// Errors: those of SendOnce (admin.h).
absl::StatusOr<MemberAnswer> ChangeMembers(const Common& common, const MemberRequest& request);

// By id: "voter", "learner", "joining", "joining for ID". Empty: nobody could tell, as on an etcd.
std::map<uint64_t, std::string> AskRoles(const Common& common);

// Finds the leader and asks it to hand over; returns who led. NotFound: no endpoint knows a leader,
// or an address of it. Unavailable: it cannot be reached, and was not asked.
absl::StatusOr<uint64_t> MoveLeader(const Common& common, uint64_t to);

}  // namespace holdfast::ctl
