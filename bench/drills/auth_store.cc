#include "bench/drills/auth_store.h"

#include <array>
#include <utility>

#include "absl/strings/match.h"
#include "bench/cluster/connect.h"
#include "bench/drills/standard.h"
#include "etcd/rpc.grpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr size_t kStatusShownBytes = 88;

}  // namespace

absl::StatusOr<std::unique_ptr<DrillStore>> StartAuthStore(const DrillRun& run,
                                                           const DrillStore::Terms& terms,
                                                           const std::vector<std::string>& users) {
  auto store = DrillStore::Start(run, terms);
  if (!store.ok()) return store;
  absl::Status status = UserCalls((*store)->direct()[0]).Put(kConfigKey, "0");
  if (status.ok()) status = SetUpAuth((*store)->direct(), kConfigPrefix, users);
  if (!status.ok()) return status;
  return store;
}

UserCalls RootCallsAt(const std::string& endpoint) {
  return UserCalls(endpoint, LoginOf(endpoint).token);
}

absl::Status ReadWithNewClient(const std::vector<std::string>& endpoints, const std::string& user,
                               absl::Duration deadline) {
  const auto client = Client::Open(
      {.endpoints = endpoints, .credentials = Credentials::Password(user, kBenchPassword)});
  if (!client.ok()) return client.status();
  return (*client)
      ->Get(kConfigKey, ReadOptions::Bounded(absl::InfiniteDuration()).Deadline(deadline))
      .status();
}

absl::Duration DrillLengthOr(const DrillRun& run, absl::Duration default_length) {
  const absl::Duration asked = run.options().drill.length;
  return asked > absl::ZeroDuration() ? asked : default_length;
}

void ExpectStatusGoal(DrillRun& run, const std::string& what, const absl::Status& actual,
                      absl::StatusCode code, const std::string& expected_text) {
  const bool met = actual.code() == code && absl::StrContains(actual.message(), expected_text);
  std::string shown = actual.ToString();
  if (met && shown.size() > kStatusShownBytes)
    shown.replace(kStatusShownBytes, shown.size(), "...");
  run.AddGoal(what, met, shown,
              expected_text.empty() ? absl::StatusCodeToString(code) : expected_text);
}

void PlotServed(DrillRun& run, const std::string& title, const std::vector<const Track*>& tracks) {
  constexpr std::array kColors = {PlotColor::kGreen, PlotColor::kBlue, PlotColor::kOrange,
                                  PlotColor::kPurple};
  run.timeline().End();
  PlotPanel panel = {.title = "Served", .y_label = "% of calls"};
  panel.y_max = 105;
  for (size_t i = 0; i < tracks.size(); ++i) {
    panel.lines.push_back({.name = tracks[i]->name(),
                           .color = kColors.at(i),
                           .dash = i == 0 ? PlotDash::kSolid : PlotDash::kDashed,
                           .points = tracks[i]->ServedPercent(run.timeline().end_ns())});
  }
  Plot plot = run.timeline().NewPlot(title, run.factor_text());
  plot.panels.push_back(std::move(panel));
  run.SetPlot(std::move(plot));
}

CallTally CallTally::Of(const Caller& caller, int64_t from_ns, int64_t to_ns) {
  CallTally tally;
  for (const Caller::Made& call : caller.Between(from_ns, to_ns)) {
    // A Caller keeps only the message of its last error.
    if (call.at_ns + call.took_ns < to_ns) tally.Count({call.code, caller.last_error().message()});
  }
  return tally;
}

void CallTally::Count(const absl::Status& status) {
  ++calls;
  if (status.ok()) ++served;
  first_error.Update(status);
}

std::string CallTally::Text() const {
  return ShareText(calls == 0 ? 0 : 100.0 * double(served) / double(calls), calls);
}

void CallTally::ExpectAllServed(DrillRun& run, const std::string& what) const {
  run.AddGoal(what, calls > 0 && served == calls, Text(), "100 %");
  if (!first_error.ok()) run.Note(what + ": " + first_error.ToString());
}

ConfigKeyWatch::ConfigKeyWatch(const UserCalls& calls) {
  AttachToken(calls.token(), context_);
  thread_ = std::thread(&ConfigKeyWatch::Run, this, calls.channel());
}

ConfigKeyWatch::~ConfigKeyWatch() {
  context_.TryCancel();
  thread_.join();
}

absl::Status ConfigKeyWatch::AwaitCreated(const DrillRun& run) const {
  const absl::Status waited = run.Await("a watch is created", kAuthDrillTimeout,
                                        [this] { return created_ || ended_ns_ != 0; });
  return waited.ok() ? status() : waited;
}

void ConfigKeyWatch::Run(const std::shared_ptr<grpc::Channel>& channel) {
  const auto stub = etcdserverpb::Watch::NewStub(channel);
  const auto stream = stub->Watch(&context_);
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key(kConfigKey);
  stream->Write(request);
  etcdserverpb::WatchResponse response;
  while (stream->Read(&response)) {
    events_ += uint64_t(response.events_size());
    if (response.canceled()) {
      end_ = absl::CancelledError(response.cancel_reason());
      context_.TryCancel();
    } else {
      created_ = true;
    }
  }
  const grpc::Status status = stream->Finish();
  end_.Update({absl::StatusCode(status.error_code()), status.error_message()});
  end_.Update(absl::UnknownError("the stream ended without a reason"));
  ended_ns_ = Timeline::Now();
}

}  // namespace holdfast::bench
