#include "ctl/members/store_commands.h"

#include <fcntl.h>

#include <algorithm>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/file.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/moment.h"
#include "ctl/remote/admin.h"
#include "holdfast/members.grpc.pb.h"
#include "protocol/store_family.h"
#include "protocol/store_order.h"

namespace holdfast::ctl {
namespace {

using protocol::StoreId;

constexpr size_t kMarkerBytesMax = 1024;

absl::StatusOr<StoreId> ParseStoreId(const std::string& text) {
  const std::optional<StoreId> store = StoreId::Parse(base::Trim(text));
  if (store.has_value() && store->known()) return *store;
  return absl::InvalidArgumentError(fmt::format(
      "'{}' is not a store id: use CLUSTER.INCARNATION.TIME, as `holdfastctl store list` prints it",
      base::Printable(text)));
}

StoreId StoreAt(const EndpointStatus& one) {
  if (!one.status.ok()) return {};
  return {one.status->header().cluster_id(), one.info.store.incarnation, one.info.store.since_ms};
}

std::string StateAmong(const std::vector<EndpointStatus>& all, const EndpointStatus& one) {
  for (const std::string& error : one.status->errors()) {
    if (error.starts_with(protocol::kStoreContestedText)) return "contested";
  }
  for (const EndpointStatus& other : all) {
    if (protocol::Compare(StoreAt(one), StoreAt(other)) == protocol::Lineage::kOlder)
      return "older";
  }
  return protocol::IsPresumed(StoreAt(one)) ? "presumed" : "current";
}

ExitCode ListStores(const Common& common, Io io) {
  const std::vector<EndpointStatus> all = AskStatus(common);
  nlohmann::ordered_json rows = nlohmann::ordered_json::array();
  ExitCode code = kOk;
  StoreId first;
  for (const EndpointStatus& one : all) {
    const StoreId store = StoreAt(one);
    if (!store.known()) {
      code = Complain(
          About(one.endpoint, one.status.ok() ? absl::UnavailableError("it reports no store id")
                                              : one.status.status()),
          io.err);
      continue;
    }
    if (!first.known()) first = store;
    if (protocol::AreUnrelated(first.incarnation, store.incarnation))
      io.err << fmt::format("holdfastctl: {} belongs to another installation than {}\n",
                            one.endpoint, first.ToText());
    const int64_t revision = one.status->header().revision();
    rows.push_back({{"endpoint", one.endpoint},
                    {"store", store.ToText()},
                    {"state", StateAmong(all, one)},
                    {"revision", revision},
                    {"since_unix_ms", store.since_ms}});
    if (common.json) continue;
    io.out << fmt::format("{}, {}, {}, revision {}, {}\n", one.endpoint, store.ToText(),
                          StateAmong(all, one), revision,
                          store.since_ms == 0
                              ? "the original"
                              : "since " + TimeText(static_cast<int64_t>(store.since_ms)));
  }
  if (common.json) io.out << JsonLine(nlohmann::ordered_json{{"stores", rows}});
  return code;
}

absl::Status KeepStore(const Common& common, const StoreId& store, const StoreArgs& args, Io io) {
  v1::KeepStoreRequest request;
  request.set_store(store.ToText());
  for (const std::string& text : args.over) {
    const auto other = ParseStoreId(text);
    if (!other.ok()) return other.status();
    request.add_over(other->ToText());
  }
  const std::vector<EndpointStatus> all = AskStatus(common);
  std::vector<std::string> members;
  absl::Status silent;
  for (size_t i = 0; i < all.size(); ++i) {
    const StoreId other = StoreAt(all[i]);
    if (!all[i].status.ok()) silent.Update(About(all[i].endpoint, all[i].status.status()));
    if (other == store)
      members.insert(all[i].status->leader() != 0 ? members.begin() : members.end(),
                     common.endpoints[i]);
    if (protocol::Compare(other, store) != protocol::Lineage::kUnrelated)
      request.add_over(other.ToText());
  }
  if (members.empty()) {
    silent.Update(absl::FailedPreconditionError("pass its members to --endpoints"));
    return About("no endpoint responds as that store, so nothing was changed", silent);
  }
  v1::KeepStoreResponse response;
  absl::Status status = SendOnce(common, members, [&](const auto& channel, auto* context) {
    return v1::Stores::NewStub(channel)->Keep(context, request, &response);
  });
  if (!status.ok()) return status;
  io.out << (common.json ? JsonLine(nlohmann::ordered_json{{"store", response.store()}})
                         : fmt::format("Kept the store, whose id is now {}.\n", response.store()));
  return status;
}

absl::StatusOr<StoreId> StoreInMarker(const std::string& path) {
  const base::OwnedFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.valid()) return base::DiskError("open", path, errno);
  const auto text = base::ReadAll(file.get(), path, kMarkerBytesMax, base::DiskError);
  if (!text.ok()) return text.status();
  return StoreId::Parse(base::Trim(*text)).value_or(StoreId());
}

// A rename keeps the file's owner, and needs no space.
absl::Status UndoReplacement(const Common& common, const StoreId& mistake, const std::string& dir,
                             Io io) {
  const std::string replaced = fmt::format("{}/{}", dir, protocol::kReplacedFile);
  const std::string undone = fmt::format("{}/{}", dir, protocol::kUndoneFile);
  const absl::StatusOr<StoreId> newer = StoreInMarker(replaced);
  if (!newer.ok()) {
    if (StoreInMarker(undone).value_or(StoreId()) != mistake)
      return About(
          "found no member that a replacement has stopped; if it was stopped in another way, start "
          "it and run `holdfastctl store keep`",
          newer.status());
  } else if (newer->since_ms == 0) {
    return absl::FailedPreconditionError(
        replaced + " names no store that can be undone: see docs/run/two-stores.md");
  } else if (*newer != mistake) {
    return absl::FailedPreconditionError(
        fmt::format("nothing was changed: this member was replaced by {}, not by {}",
                    newer->ToText(), mistake.ToText()));
  } else if (absl::Status status = base::RenameDurably(replaced, undone, base::DiskError);
             !status.ok()) {
    return status;
  }
  io.out << (common.json
                 ? JsonLine(nlohmann::ordered_json{{"data_dir", dir}, {"undone", mistake.ToText()}})
                 : "Start this member. The undo needs its cluster's quorum.\n");
  return absl::OkStatus();
}

}  // namespace

ExitCode RunStore(const std::string& name, const Common& common, const StoreArgs& args, Io io) {
  if (name == "list") return ListStores(common, io);
  const auto store = ParseStoreId(args.id);
  if (!store.ok()) return Complain(store.status(), io.err);
  const absl::Status status = name == "keep" ? KeepStore(common, *store, args, io)
                                             : UndoReplacement(common, *store, args.data_dir, io);
  return status.ok() ? kOk : Complain(status, io.err);
}

}  // namespace holdfast::ctl
