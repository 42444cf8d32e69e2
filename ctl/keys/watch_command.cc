#include "ctl/keys/watch_command.h"

#include <chrono>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>

#include "base/clock.h"
#include "base/prefix_end.h"
#include "base/rng.h"
#include "base/strings.h"
#include "base/timer.h"
#include "client/call/rpc.h"
#include "ctl/output/output.h"
#include "ctl/remote/remote.h"
#include "etcd/rpc.grpc.pb.h"

namespace holdfast::ctl {
namespace {

using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;
using Stream = grpc::ClientReaderWriter<WatchRequest, WatchResponse>;

constexpr absl::Duration kMarkEvery = absl::Seconds(1);
// A little more than a bookmark that comes in time takes.
constexpr absl::Duration kTellEvery = absl::Milliseconds(1100);
constexpr std::chrono::milliseconds kReconnect(200);
// Unanswered marks that are remembered; by then the stream has long counted as lost.
constexpr size_t kMarksMax = 64;

// How old what was shown is: told with each bookmark, and each second while none comes, for it goes
// on growing when a server hangs.
class Ages {
 public:
  explicit Ages(std::ostream& out)
      : out_(out), ticker_(base::Runtime::System(), kTellEvery, [this] { TellIfSilent(); }) {}

  // `extra`: of a sample at `at`, as the bookmark has it; nullopt: the member knows no bound.
  void OnBookmark(uint64_t revision, const base::ClockSample& at,
                  std::optional<absl::Duration> extra) {
    std::lock_guard lock(mutex_);
    known_ = Known{revision, at, extra};
    told_ = true;
    Tell();
  }

 private:
  struct Known {
    uint64_t revision = 0;
    base::ClockSample at;
    std::optional<absl::Duration> extra;
  };

  void Tell() {
    if (!known_->extra.has_value()) {
      out_ << fmt::format("rev={} age=unknown\n", known_->revision) << std::flush;
      return;
    }
    const absl::Duration age = *known_->extra + base::Elapsed(known_->at, clock_->Sample());
    out_ << fmt::format("rev={} age={:.3f}s\n", known_->revision, absl::ToDoubleSeconds(age))
         << std::flush;
  }

  void TellIfSilent() {
    std::lock_guard lock(mutex_);
    if (!std::exchange(told_, false) && known_.has_value()) Tell();
  }

  std::ostream& out_;
  base::Clock* const clock_ = base::RealClock::Get();
  std::mutex mutex_;
  std::optional<Known> known_;
  bool told_ = false;    // since the ticker looked last
  base::Ticker ticker_;  // last: it uses everything above
};

// Sends a mark each second, until it goes, and gives the connection up when they stay unanswered.
class Marks {
 public:
  Marks(Stream* stream, grpc::ClientContext* context, int64_t watch_id)
      : stream_(stream),
        context_(context),
        watch_id_(watch_id),
        ticker_(base::Runtime::System(), kMarkEvery, [this] { Send(); }) {}

  // W2: the instant before the mark was sent. nullopt: not a mark of ours.
  std::optional<base::ClockSample> Answered(uint64_t nonce) {
    std::lock_guard lock(mutex_);
    const auto it = sent_.find(nonce);
    if (it == sent_.end()) return std::nullopt;
    const base::ClockSample sent = it->second;
    sent_.erase(it);
    answered_ = clock_->Sample();
    return sent;
  }

 private:
  void Send() {
    WatchRequest request;
    request.mutable_holdfast_mark()->set_watch_id(watch_id_);
    request.mutable_holdfast_mark()->set_nonce(rng_.Next());
    {
      std::lock_guard lock(mutex_);
      // An etcd never answers: only who has answered before can fall silent.
      if (answered_ && base::Elapsed(*answered_, clock_->Sample()) > kLostAfter) {
        return context_->TryCancel();
      }
      if (sent_.size() == kMarksMax) return;
      sent_[request.holdfast_mark().nonce()] = clock_->Sample();
    }
    stream_->Write(request);
  }

  Stream* const stream_;
  grpc::ClientContext* const context_;
  const int64_t watch_id_;
  base::Clock* const clock_ = base::RealClock::Get();
  base::Rng rng_{base::RandomSeed()};
  std::mutex mutex_;
  std::map<uint64_t, base::ClockSample> sent_;
  std::optional<base::ClockSample> answered_;
  base::Ticker ticker_;  // last: it uses everything above
};

class Watcher {
 public:
  Watcher(const WatchArgs& args, bool json, Io io)
      : args_(args), json_(json), io_(io), next_(args.revision) {
    if (args.age) ages_.emplace(io.err);
  }

  enum class End { kBroken, kFailed };
  End RunOnce(const Remote& remote, const Route& route);
  // Since the last stream that was answered.
  absl::Duration silence() const { return base::Elapsed(heard_, clock_->Sample()); }
  const absl::Status& status() const { return status_; }
  void StopTellingAges() { ages_.reset(); }

 private:
  WatchRequest Create() const;
  // One stream, to its end.
  absl::Status Follow(const Route& route, const internal::AuthToken& token);
  // False: the watch is over.
  bool OnResponse(const WatchResponse& response, Marks* marks);
  void Print(const WatchResponse& response);

  const WatchArgs& args_;
  const bool json_;
  const Io io_;
  base::Clock* const clock_ = base::RealClock::Get();
  int64_t next_;  // what the next stream begins with
  base::ClockSample heard_ = clock_->Sample();
  absl::Status status_;
  bool failed_ = false;
  bool served_ = false;       // ever
  std::optional<Ages> ages_;  // with --age
};

WatchRequest Watcher::Create() const {
  WatchRequest request;
  etcdserverpb::WatchCreateRequest* create = request.mutable_create_request();
  create->set_key(args_.key);
  create->set_range_end(args_.range_end);
  if (args_.prefix) {
    create->set_range_end(base::PrefixEnd(args_.key));
    if (args_.key.empty()) create->set_key(std::string(1, '\0'));
  }
  create->set_start_revision(next_);
  create->set_prev_kv(args_.prev_kv);
  return request;
}

Watcher::End Watcher::RunOnce(const Remote& remote, const Route& route) {
  status_ = remote.LoggedIn(route, [&](const auto& token) { return Follow(route, token); });
  // A password that was right has been changed: its file may be about to be replaced.
  if (absl::IsUnauthenticated(status_)) return served_ ? End::kBroken : End::kFailed;
  return failed_ || absl::IsUnimplemented(status_) || absl::IsPermissionDenied(status_)
             ? End::kFailed
             : End::kBroken;
}

absl::Status Watcher::Follow(const Route& route, const internal::AuthToken& token) {
  status_ = absl::OkStatus();
  failed_ = false;
  bool created = false;
  grpc::ClientContext context;
  route.Address(token, context);
  const auto stub = etcdserverpb::Watch::NewStub(route.channel);
  const auto stream = stub->Watch(&context);
  stream->Write(Create());
  std::unique_ptr<Marks> marks;
  WatchResponse response;
  while (stream->Read(&response)) {
    if (!response.canceled()) heard_ = clock_->Sample();
    if (response.created() && !response.canceled()) {
      created = served_ = true;
      // What comes after this revision is shown: a broken stream goes on there.
      if (next_ == 0) next_ = response.header().revision() + 1;
      if (args_.age) marks = std::make_unique<Marks>(stream.get(), &context, response.watch_id());
    }
    if (!OnResponse(response, marks.get())) break;
  }
  // Not a stream that has ended: that would hide why.
  if (failed_ || !status_.ok()) context.TryCancel();
  marks.reset();
  const grpc::Status finished = stream->Finish();
  // A watch without events was served to its end, unless it was given up for its silence.
  if (created && (!status_.ok() || finished.error_code() != grpc::StatusCode::CANCELLED)) {
    heard_ = clock_->Sample();
  }
  if (failed_ || !status_.ok()) return status_;
  return finished.ok() ? absl::UnavailableError("the server ended the watch")
                       : FromGrpc(finished, route.endpoint);
}

bool Watcher::OnResponse(const WatchResponse& response, Marks* marks) {
  if (response.canceled()) {
    status_ = response.compact_revision() > 0
                  ? absl::OutOfRangeError(fmt::format(
                        "revision {} was compacted: the history starts after revision {}; read the "
                        "keys again, and watch from the revision of that response",
                        next_, response.compact_revision()))
                  : WhyCanceled(response);
    failed_ = !NeedsNewLogin(status_) && !IsAuthDataStale(status_);
    return false;
  }
  if (response.events_size() > 0) {
    Print(response);
    next_ = response.events(response.events_size() - 1).kv().mod_revision() + 1;
    failed_ = !io_.out;  // nobody would see what comes
    if (failed_) return false;
  }
  if (response.has_holdfast_bookmark() && marks != nullptr) {
    const etcdserverpb::WatchBookmark& bookmark = response.holdfast_bookmark();
    if (const std::optional<base::ClockSample> sent = marks->Answered(bookmark.nonce())) {
      std::optional<absl::Duration> age;
      if (bookmark.has_age_us()) {
        age = absl::Microseconds(static_cast<int64_t>(bookmark.age_us()));
      }
      ages_->OnBookmark(static_cast<uint64_t>(bookmark.delivered_revision()), *sent, age);
    }
    next_ = std::max(next_, bookmark.delivered_revision() + 1);
  }
  return true;
}

void Watcher::Print(const WatchResponse& response) {
  if (json_) {
    io_.out << WatchJson(response) << std::flush;
    return;
  }
  for (const mvccpb::Event& event : response.events()) {
    io_.out << (event.type() == mvccpb::Event::DELETE ? "DELETE" : "PUT") << "\n";
    if (args_.prev_kv && event.has_prev_kv()) {
      io_.out << event.prev_kv().key() << "\n" << event.prev_kv().value() << "\n";
    }
    io_.out << event.kv().key() << "\n" << event.kv().value() << "\n";
  }
  io_.out.flush();
}

}  // namespace

ExitCode Watch(const Common& common, const WatchArgs& args, Io io) {
  if (args.key.empty() && !args.prefix && args.range_end.empty()) {
    io.err << "holdfastctl: the key is empty; add --prefix to watch all keys\n";
    return kUsage;
  }
  const auto remote =
      Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
  if (!remote.ok()) {
    io.err << "holdfastctl: " << base::Message(remote.status()) << "\n";
    return kUsage;
  }
  Watcher watcher(args, common.json, io);
  for (;;) {
    for (const Route& route : (*remote)->routes()) {
      if (watcher.RunOnce(**remote, route) == Watcher::End::kFailed) {
        watcher.StopTellingAges();
        if (!io.out) return kRefused;  // main() says why
        io.err << "holdfastctl: " << base::Message(watcher.status()) << "\n";
        return ExitCodeOf(watcher.status());
      }
    }
    if (watcher.silence() > common.timeout) {
      watcher.StopTellingAges();
      io.err << "holdfastctl: no endpoint serves the watch: " << base::Message(watcher.status())
             << "\n";
      return IsAccessDenied(watcher.status()) ? kRefused : kUnavailable;
    }
    std::this_thread::sleep_for(kReconnect);
  }
}

}  // namespace holdfast::ctl
