#include "holdfast/client.h"

#include <algorithm>
#include <chrono>
#include <limits>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "absl/synchronization/notification.h"
#include "base/check.h"
#include "base/proto_buffer.h"
#include "base/strings.h"
#include "client/call/dispatcher.h"
#include "client/call/grpc_use.h"
#include "client/call/page_size.h"
#include "client/call/rollout_calls.h"
#include "client/call/session.h"
#include "client/call/wire.h"
#include "client/common/claim.h"
#include "client/config/tls_files.h"
#include "client/engine.h"
#include "client/mirror/mirror_set.h"
#include "client/mirror/own_write_wait.h"
#include "client/process/process.h"
#include "etcd/rpc.pb.h"
#include "protocol/etcd_texts.h"

namespace holdfast {
namespace {

using internal::AnswerHeader;
using internal::CallAnswer;
using internal::CallName;
using internal::CallSpec;
using internal::Method;
using internal::RpcReply;

// A scan's first page; the next ones are sized by what a key of it took.
constexpr int64_t kFirstPage = 100;
constexpr int64_t kPageBytesAimed = 1 << 20;
constexpr int64_t kPageMax = 10'000;

Token TokenOf(const CallAnswer& answer) {
  return {answer.revision, answer.store.cluster_id, answer.store.incarnation};
}

// `verb`: of static storage.
CallName What(std::string_view verb, std::string_view key) {
  return {.verb = verb, .key = internal::ShortText(key)};
}

// The answer in a reply of the stream; null: it is of another kind.
etcdserverpb::RangeResponse* AnswerIn(v1::ExchangeReply& reply, etcdserverpb::RangeResponse*) {
  return reply.has_range() ? reply.mutable_range() : nullptr;
}
etcdserverpb::PutResponse* AnswerIn(v1::ExchangeReply& reply, etcdserverpb::PutResponse*) {
  return reply.has_put() ? reply.mutable_put() : nullptr;
}
etcdserverpb::DeleteRangeResponse* AnswerIn(v1::ExchangeReply& reply,
                                            etcdserverpb::DeleteRangeResponse*) {
  return reply.has_delete_range() ? reply.mutable_delete_range() : nullptr;
}
etcdserverpb::TxnResponse* AnswerIn(v1::ExchangeReply& reply, etcdserverpb::TxnResponse*) {
  return reply.has_txn() ? reply.mutable_txn() : nullptr;
}

// Hands the answer to `keep`, which may take its bytes out.
template <class Response, class Keep>
bool DecodeReply(RpcReply& reply, AnswerHeader* header, Keep keep) {
  if (reply.exchange != nullptr) {
    Response* const response = AnswerIn(*reply.exchange, static_cast<Response*>(nullptr));
    if (response == nullptr) return false;
    *header = {reply.header->cluster_id(), response->header().revision()};
    keep(*response);
    return true;
  }
  Response response;
  if (!base::ParseFromBuffer(reply.body, &response)) return false;
  reply.body.Clear();
  *header = {response.header().cluster_id(), response.header().revision()};
  keep(response);
  return true;
}

// What a WriteResult takes from the store's own message.
struct WriteFacts {
  int64_t deleted = 0;
  uint64_t rollout = 0;

  template <class Response>
  void Keep(const Response& response) {
    rollout = static_cast<uint64_t>(response.header().holdfast_rollout());
    if constexpr (requires { response.deleted(); }) deleted = response.deleted();
  }
  WriteResult With(const CallAnswer& answer) const {
    return {TokenOf(answer), deleted, answer.attempts, answer.deduplicated, rollout};
  }
};

// Of whatever write the answer is.
auto DecodeWrite(std::shared_ptr<WriteFacts> facts) {
  return [facts](Method method, RpcReply& reply, AnswerHeader* header) {
    const auto keep = [&facts](const auto& response) { facts->Keep(response); };
    if (method == Method::kPut) return DecodeReply<etcdserverpb::PutResponse>(reply, header, keep);
    if (method == Method::kTxn) return DecodeReply<etcdserverpb::TxnResponse>(reply, header, keep);
    return DecodeReply<etcdserverpb::DeleteRangeResponse>(reply, header, keep);
  };
}

// Blocks the caller until `start`'s callback has run.
template <class T, class StartFunction>
absl::StatusOr<T> WaitFor(const internal::EventLoop& loop, StartFunction start) {
  if (loop.OnLoopThread()) {
    return absl::FailedPreconditionError(
        "a synchronous holdfast::Client method was called from a callback on the client's own "
        "thread, which would deadlock; use the overload that takes a callback");
  }
  absl::Notification done;
  absl::StatusOr<T> result = absl::UnknownError("never delivered");
  start([&](absl::StatusOr<T> r) {
    result = std::move(r);
    done.Notify();
  });
  done.WaitForNotification();
  return result;
}

}  // namespace

class Client::Impl {
 public:
  explicit Impl(const ClientOptions& options)
      : own_engine_(std::make_unique<internal::Engine>(options)), engine_(*own_engine_) {}
  explicit Impl(internal::Engine& engine) : engine_(engine) {}

  absl::Status OpenMirrors(const ClientOptions& options) { return engine_.OpenMirrors(options); }

  internal::MirrorImpl* FindMirror(std::string_view key) const {
    return mirrors() == nullptr ? nullptr : mirrors()->Find(key);
  }
  const internal::MirrorSet* mirrors() const { return engine_.mirrors(); }

  // The answer that this process's own copy gives at once to a read with these options; nullopt:
  // the store is asked. `read(mirror)` reads it.
  template <class T, class ReadMirror>
  std::optional<Result<T>> Local(std::string_view key, std::string_view range_end,
                                 const ReadOptions& options, ReadMirror read) const {
    using Level = ReadOptions::Level;
    internal::MirrorImpl* mirror = FindMirror(key);
    if (options.level() != Level::kLinearizable && NeverStaleIn(key, range_end)) {
      return absl::FailedPreconditionError(base::ToAbsl(fmt::format(
          "\"{}\" overlaps a prefix with the policy never-stale: use a linearizable read",
          base::Printable(key))));
    }
    if (options.level() == Level::kLocal) {
      if (mirror != nullptr) return read(*mirror);
      return absl::FailedPreconditionError(
          base::ToAbsl(fmt::format("\"{}\" is not under a mirrored prefix: add its prefix to the "
                                   "client's prefixes, or use a read level other than local",
                                   base::Printable(key))));
    }
    if (mirror == nullptr) return std::nullopt;
    if (options.level() == Level::kBounded) {
      Result<T> answer = read(*mirror);
      // Not the defaults, before the store was asked. (An operator's value has no age.)
      if (answer.ok() && answer->fresh.Within(options.max_age()) &&
          answer->fresh.source() != Source::kDefault) {
        return answer;
      }
    }
    if (options.level() == Level::kAtLeast &&
        mirror->WaitFor(options.token(), absl::ZeroDuration()).ok()) {
      Result<T> answer = read(*mirror);
      const Token& token = options.token();
      // The mirror may have gone on to another incarnation since.
      const bool of_it = answer.ok() && (token.incarnation == 0 || answer->incarnation == 0 ||
                                         token.incarnation == answer->incarnation);
      // An operator's value hides the write that the token is of.
      const bool of_store = answer.ok() && answer->fresh.source() != Source::kDefault &&
                            answer->fresh.source() != Source::kOverride;
      if (of_it && of_store && answer->fresh.revision() >= token.revision) {
        return answer;
      }
    }
    return std::nullopt;
  }

  // The last rung of OrStale(): `answer`, or the copy's if it is an error and the copy is young
  // enough. What the request itself got wrong stays an error.
  template <class T, class ReadMirror>
  Result<T> OrLocal(std::string_view key, const ReadOptions& options, Result<T> answer,
                    ReadMirror read) const {
    if (answer.ok() || !options.or_stale().has_value()) return answer;
    const absl::Status& status = answer.status();
    if (absl::IsInvalidArgument(status) || absl::IsCancelled(status) ||
        absl::IsOutOfRange(status)) {
      return answer;
    }
    internal::MirrorImpl* mirror = FindMirror(key);
    if (mirror == nullptr) return answer;
    Result<T> local = read(*mirror);
    return local.ok() && local->fresh.Within(*options.or_stale()) ? local : answer;
  }

  // Without the rungs that a never-stale prefix does not have.
  bool NeverStaleIn(std::string_view key, std::string_view range_end) const {
    return mirrors() != nullptr && mirrors()->NeverStaleIn(key, range_end);
  }
  ReadOptions Allowed(std::string_view key, std::string_view range_end,
                      const ReadOptions& options) const {
    if (!NeverStaleIn(key, range_end)) return options;
    ReadOptions allowed = ReadOptions::Linearizable();
    allowed.Deadline(options.deadline()).MaxEntries(options.max_entries());
    return allowed;
  }

  // Hands over an answer that is there already, on the loop's thread, as any other.
  template <class T>
  void Deliver(absl::StatusOr<T> answer, Done<T> done) {
    CallSpec spec;
    spec.what = {.verb = "local read"};
    spec.rungs = {{}};
    spec.deadline = kDefaultDeadline;
    spec.invalid = absl::CancelledError("answered already");
    dispatcher_.Start(std::move(spec), [answer = std::move(answer), done = std::move(done)](
                                           absl::StatusOr<CallAnswer>) mutable {
      std::move(done)(std::move(answer));
    });
  }

  const internal::EventLoop& loop() { return dispatcher_.loop(); }
  bool InOwnProcess() const { return dispatcher_.InOwnProcess(); }
  internal::Dispatcher& dispatcher() { return dispatcher_; }
  internal::Engine& engine() { return engine_; }
  void Close() {
    if (own_engine_ != nullptr) own_engine_->Close();
  }

  void Range(CallName what, const RangeQuery& query, const ReadOptions& options,
             Done<Read<RangeResult>> done) {
    StartRange(SpecOf(std::move(what), query, options),
               std::make_shared<RangeAnswer>(query, std::move(done)));
  }

  void Get(std::string_view key, const ReadOptions& options,
           Done<Read<std::optional<Entry>>> done) {
    const RangeQuery query = RangeQuery::Key(key);
    StartRange(SpecOf(What("Get", key), query, Allowed(key, "", options)),
               std::make_shared<GetAnswer>(this, key, options, std::move(done)));
  }

  // Of a scan, after the first: the revision pins the answer, so any member's is right, of the same
  // incarnation.
  void NextPage(CallName what, const RangeQuery& query, uint64_t incarnation,
                absl::Duration deadline, Done<Read<RangeResult>> done) {
    CallSpec spec;
    spec.store.incarnation = incarnation;
    spec.what = std::move(what);
    spec.rungs = {{.linearizable = false}};
    spec.past_revision = query.revision;
    spec.deadline = deadline;
    StartRange(std::move(spec), std::make_shared<RangeAnswer>(query, std::move(done)));
  }

  void DeleteRange(CallName what, const RangeQuery& query, const WriteOptions& options,
                   Done<WriteResult> done) {
    CallSpec spec;
    spec.what = std::move(what);
    spec.write = true;
    spec.invalid = internal::CheckKey(query.key);
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(query.key);
    request.set_range_end(query.range_end);
    if (!options.push.empty())
      done = internal::ThenOverruleRollouts(dispatcher_, query, options, std::move(done));
    Write<etcdserverpb::DeleteRangeResponse>(std::move(spec), Method::kDeleteRange,
                                             request.SerializeAsString(), options,
                                             std::make_shared<WriteAnswer>(std::move(done)));
  }

  void Put(std::string_view key, std::string_view value, const WriteOptions& options,
           Done<WriteResult> done) {
    CallSpec spec;
    spec.what = What("Put", key);
    spec.write = true;
    spec.invalid = internal::CheckKey(key);
    Write<etcdserverpb::PutResponse>(std::move(spec), Method::kPut,
                                     internal::EncodePut(key, value, options.attributes), options,
                                     std::make_shared<WriteAnswer>(std::move(done)));
  }

  void Commit(const Txn& txn, const WriteOptions& options, Done<TxnResult> done) {
    CallSpec spec;
    spec.what = {.verb = "Txn"};
    spec.write = txn.writes();
    spec.strict = !spec.write && ReadsNeverStale(txn);
    spec.invalid = internal::Check(txn);
    if (!options.push.empty())
      done = internal::ThenOverruleRollouts(dispatcher_, txn, options, std::move(done));
    Write<etcdserverpb::TxnResponse>(std::move(spec), Method::kTxn,
                                     internal::ToRequest(txn).SerializeAsString(), options,
                                     std::make_shared<TxnAnswer>(txn, std::move(done)));
  }

  void Propose(const std::vector<Op>& changes, const ProposeOptions& options, Done<uint64_t> done) {
    internal::Propose(dispatcher_, changes, options, std::move(done));
  }

  void Resolve(const absl::Status& maybe_committed, const WriteOptions& options,
               Done<WriteResult> done) {
    if (!InOwnProcess()) return std::move(done)(internal::Dispatcher::AfterFork());
    const auto facts = std::make_shared<WriteFacts>();
    internal::Call::Done then =
        [facts, done = std::move(done)](absl::StatusOr<CallAnswer> answer) mutable {
          if (!answer.ok()) return std::move(done)(answer.status());
          std::move(done)(facts->With(*answer));
        };
    const uint64_t ticket = internal::WriteTicket(maybe_committed);
    if (ticket != 0 && sessions_.Resolve(ticket, options.deadline, DecodeWrite(facts), then)) {
      return;
    }
    CallSpec spec;
    spec.rungs = {{}};
    spec.invalid = absl::FailedPreconditionError(
        "cannot resolve this error: it is not from a pending write of this client. The write was "
        "already resolved, too many writes followed it, or it was sent without a write session. "
        "Read the key back, or use a transaction with a compare");
    dispatcher_.Start(std::move(spec), std::move(then));
  }

 private:
  bool ReadsNeverStale(const Txn& txn) const {
    const etcdserverpb::TxnRequest request = internal::ToRequest(txn);
    const auto in = [this](const auto& keys) { return NeverStaleIn(keys.key(), keys.range_end()); };
    const auto reads = [&](const etcdserverpb::RequestOp& op) { return in(op.request_range()); };
    return std::ranges::any_of(request.compare(), in) ||
           std::ranges::any_of(request.success(), reads) ||
           std::ranges::any_of(request.failure(), reads);
  }

  CallSpec SpecOf(CallName what, const RangeQuery& query, const ReadOptions& options) const {
    CallSpec spec;
    spec.strict = NeverStaleIn(query.key, query.range_end);
    spec.what = std::move(what);
    spec.invalid = internal::Check(query, options);
    spec.rungs = internal::RungsOf(options);
    spec.past_revision = query.revision;
    spec.hedge = options.hedge();
    spec.deadline = options.deadline();
    if (options.level() == ReadOptions::Level::kAtLeast) {
      spec.store.cluster_id = options.token().cluster_id;
      spec.store.incarnation = options.token().incarnation;
    }
    return spec;
  }

  // What a call has been answered, until it is handed over: `Keep` takes it out of the store's
  // message, of the last one that came; `Tell` hands it to the caller.
  class RangeAnswer {
   public:
    RangeAnswer(const RangeQuery& query, Done<Read<RangeResult>> done)
        : request_(internal::ToRequest(query).SerializeAsString()), done_(std::move(done)) {}
    std::string Request() const { return request_; }
    void Keep(etcdserverpb::RangeResponse& response) { result_ = internal::FromResponse(response); }
    void Tell(const absl::StatusOr<CallAnswer>& answer) {
      if (!answer.ok()) return std::move(done_)(answer.status());
      std::move(done_)(
          Read<RangeResult>{std::move(result_), answer->fresh, answer->store.incarnation});
    }

   private:
    const std::string request_;
    Done<Read<RangeResult>> done_;
    RangeResult result_;
  };
  class GetAnswer {
   public:
    GetAnswer(const Impl* impl, std::string_view key, const ReadOptions& options,
              Done<Read<std::optional<Entry>>> done)
        : impl_(impl), key_(key), options_(options), done_(std::move(done)) {}
    std::string Request() const { return internal::EncodeGet(key_.view()); }
    void Keep(etcdserverpb::RangeResponse& response) {
      entry_.reset();
      if (response.kvs_size() > 0) entry_ = internal::ToEntry(*response.mutable_kvs(0));
    }
    void Tell(const absl::StatusOr<CallAnswer>& answer) {
      if (answer.ok()) {
        return std::move(done_)(Read<std::optional<Entry>>{std::move(entry_), answer->fresh,
                                                           answer->store.incarnation});
      }
      std::move(done_)(impl_->OrLocal<std::optional<Entry>>(
          key_.view(), options_, answer.status(),
          [this](const internal::MirrorImpl& mirror) { return mirror.Get(key_.view()); }));
    }

   private:
    const Impl* const impl_;
    const internal::ShortText key_;
    const ReadOptions options_;
    Done<Read<std::optional<Entry>>> done_;
    std::optional<Entry> entry_;
  };

  class WriteAnswer : public WriteFacts {
   public:
    explicit WriteAnswer(Done<WriteResult> done) : done_(std::move(done)) {}
    void Tell(const absl::StatusOr<CallAnswer>& answer) {
      if (!answer.ok()) return std::move(done_)(answer.status());
      std::move(done_)(With(*answer));
    }

   private:
    Done<WriteResult> done_;
  };
  class TxnAnswer {
   public:
    TxnAnswer(const Txn& txn, Done<TxnResult> done)
        : then_(OldestRead(txn.then_ops())),
          else_(OldestRead(txn.else_ops())),
          done_(std::move(done)) {}
    void Keep(etcdserverpb::TxnResponse& response) {
      succeeded_ = response.succeeded();
      rollout_ = static_cast<uint64_t>(response.header().holdfast_rollout());
      results_ = internal::FromResponse(response);
    }
    void Tell(const absl::StatusOr<CallAnswer>& answer) {
      if (!answer.ok()) return std::move(done_)(answer.status());
      const uint64_t oldest = succeeded_ ? then_ : else_;
      std::move(done_)(TxnResult{succeeded_, std::move(results_), TokenOf(*answer),
                                 oldest < answer->revision
                                     ? internal::OfPastRevision(answer->fresh, oldest)
                                     : answer->fresh,
                                 answer->attempts, answer->deduplicated, rollout_});
    }

   private:
    // The oldest revision that a get among these asks for; the largest number: only the newest.
    static uint64_t OldestRead(const std::vector<Op>& ops) {
      uint64_t oldest = std::numeric_limits<uint64_t>::max();
      for (const Op& op : ops) {
        if (op.kind() != Op::Kind::kGet || op.query().revision == 0) continue;
        oldest = std::min(oldest, op.query().revision);
      }
      return oldest;
    }

    const uint64_t then_;
    const uint64_t else_;
    Done<TxnResult> done_;
    bool succeeded_ = false;
    uint64_t rollout_ = 0;
    std::vector<OpResult> results_;
  };

  template <class Answer>
  void StartRange(CallSpec&& spec, std::shared_ptr<Answer> answer) {
    spec.method = Method::kRange;
    spec.answer_memory = std::as_bytes(std::span(answer.get(), 1));
    // The last callback owns the answer, and a call uses the other two only before it.
    spec.encode = [answer = answer.get()](const internal::Rung& rung) {
      std::string body = answer->Request();
      if (rung.linearizable) return body;
      // One message after another is one with the fields of both.
      etcdserverpb::RangeRequest serializable;
      serializable.set_serializable(true);
      return body + serializable.SerializeAsString();
    };
    spec.decode = [answer = answer.get()](RpcReply& reply, AnswerHeader* header) {
      return DecodeReply<etcdserverpb::RangeResponse>(
          reply, header, [&](auto& response) { answer->Keep(response); });
    };
    dispatcher_.Start(std::move(spec),
                      [answer = std::move(answer)](const absl::StatusOr<CallAnswer>& call) {
                        answer->Tell(call);
                      });
  }

  // What writes goes through a session, if it can be sent at all.
  template <class Response, class Answer>
  void Write(CallSpec&& spec, Method method, std::string body, const WriteOptions& options,
             std::shared_ptr<Answer> answer) {
    auto decode = [answer](RpcReply& reply, AnswerHeader* header) {
      return DecodeReply<Response>(reply, header, [&](auto& response) { answer->Keep(response); });
    };
    auto tell = [answer](const absl::StatusOr<CallAnswer>& call) {
      // The library sends a lease only as protocol::kAttributesRequiredLease.
      if (!absl::IsInvalidArgument(call.status()) ||
          !base::Message(call.status()).contains(protocol::etcd::kLeaseProvided)) {
        return answer->Tell(call);
      }
      answer->Tell(absl::FailedPreconditionError(
          "the server is etcd, which stores no expiry or metadata; nothing was written"));
    };
    spec.invalid.Update(internal::CheckWhy(options.why));
    spec.invalid.Update(internal::CheckWhy(options.push));
    if (!options.push.empty() && spec.invalid.ok()) body += internal::EncodePush(options.push);
    if (options.accept) body += internal::EncodeAccept();
    spec.invalid.Update(internal::CheckAttributes(options.attributes, method == Method::kPut));
    if (spec.write && spec.invalid.ok() && InOwnProcess()) {
      engine_.session_exit().OnWrite();
      return sessions_.Start({.what = std::move(spec.what),
                              .method = method,
                              .body = std::move(body),
                              .deadline = options.deadline,
                              .decode = std::move(decode),
                              .why = options.why},
                             std::move(tell));
    }
    spec.method = method;
    spec.deadline = options.deadline;
    spec.rungs = {{}};
    spec.encode = [body = std::move(body)](const internal::Rung&) { return body; };
    spec.decode = std::move(decode);
    dispatcher_.Start(std::move(spec), std::move(tell));
  }

  const std::unique_ptr<internal::Engine> own_engine_;  // Null after ClientOn.
  internal::Engine& engine_;
  internal::Dispatcher& dispatcher_ = engine_.dispatcher();
  internal::WriteSessions& sessions_ = engine_.sessions();
};

absl::StatusOr<std::unique_ptr<Client>> Client::Open(Options options) {
  if (const absl::Status status = options.Validate(); !status.ok()) return status;
  if (const absl::Status status = internal::GrpcUse::Check(); !status.ok()) return status;
  std::unique_ptr<Client> client(new Client(std::make_unique<Impl>(options)));
  // With prefixes there may be something to serve until the files are mended.
  const internal::TlsFiles* const tls = client->impl_->dispatcher().tls();
  if (tls != nullptr && options.prefixes.empty() && tls->last().material == nullptr) {
    return tls->last().problem;
  }
  if (options.credentials.given() && options.prefixes.empty() &&
      !client->impl_->dispatcher().logins()->has_secret()) {
    const auto secret = internal::ReadLoginSecret(options.credentials);
    if (!secret.ok()) return secret.status();
  }
  if (const absl::Status status = client->impl_->OpenMirrors(options); !status.ok()) return status;
  return client;
}

internal::Engine& internal::EngineOf(Client& client) { return client.impl_->engine(); }

std::unique_ptr<Client> internal::ClientOn(Engine& engine) {
  return std::unique_ptr<Client>(new Client(std::make_unique<Client::Impl>(engine)));
}

Client::Client(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
// Before any member goes: the callbacks that run now may still call this client.
Client::~Client() {
  if (impl_->InOwnProcess()) {
    impl_->Close();
  } else {
    // A child's copy: its threads are in the parent, and cannot be waited for.
    static_cast<void>(impl_.release());
  }
}

namespace {

auto ReadKey(std::string_view key) {
  return [key](const internal::MirrorImpl& mirror) { return mirror.Get(key); };
}

auto ReadPrefix(std::string_view prefix, const ReadOptions& options) {
  return [prefix, most = options.max_entries()](
             const internal::MirrorImpl& mirror) -> Result<std::vector<Entry>> {
    Result<std::vector<Entry>> read = mirror.Scan(prefix);
    if (!read.ok() || static_cast<int64_t>(read->value.size()) <= most) return read;
    return internal::TooManyEntriesError(
        fmt::format("Scan \"{}\": {} keys exceed max_entries ({}); raise it",
                    base::Printable(prefix), read->value.size(), most));
  };
}

}  // namespace

void Client::Get(std::string_view key, const ReadOptions& options,
                 Done<Read<std::optional<Entry>>> done) {
  using Answer = std::optional<Entry>;
  if (auto local = impl_->Local<Answer>(key, "", options, ReadKey(key))) {
    return impl_->Deliver<Read<Answer>>(*std::move(local), std::move(done));
  }
  impl_->Get(key, options, std::move(done));
}

void Client::Range(const RangeQuery& query, const ReadOptions& options,
                   Done<Read<RangeResult>> done) {
  const bool never_stale = impl_->NeverStaleIn(query.key, query.range_end);
  if (never_stale && options.level() != ReadOptions::Level::kLinearizable) {
    return impl_->Deliver<Read<RangeResult>>(absl::FailedPreconditionError(base::ToAbsl(fmt::format(
                                                 "Range \"{}\": it overlaps a prefix with the "
                                                 "policy never-stale: use a linearizable read",
                                                 base::Printable(query.key)))),
                                             std::move(done));
  }
  impl_->Range(What("Range", query.key), query, impl_->Allowed(query.key, query.range_end, options),
               std::move(done));
}

namespace {

// The pages of one scan, one after the other. Owned by the callback that is under way.
template <class ImplType>
class ScanJob : public std::enable_shared_from_this<ScanJob<ImplType>> {
 public:
  ScanJob(ImplType* impl, std::string_view prefix, const ReadOptions& options,
          Done<Read<std::vector<Entry>>> done)
      : impl_(impl),
        what_(What("Scan", prefix)),
        options_(options),
        done_(std::move(done)),
        query_(RangeQuery::Prefix(prefix)) {
    query_.limit = kFirstPage;
  }

  void Start() { ReadFirstPage(options_); }

 private:
  void ReadFirstPage(const ReadOptions& options) {
    impl_->Range(what_, query_, options, [self = this->shared_from_this()](auto page) {
      if (page.ok()) {
        self->fresh_ = page->fresh;
        self->incarnation_ = page->incarnation;
      }
      self->OnPage(std::move(page));
    });
  }

  absl::Duration TimeLeft() const {
    return options_.deadline() - absl::FromChrono(std::chrono::steady_clock::now() - start_);
  }

  void OnPage(Result<RangeResult> page) {
    const absl::Duration left = TimeLeft();
    if (left > absl::ZeroDuration() && internal::ShrinkPage(page.status(), &query_.limit))
      return entries_.empty() ? ReadFirstPage(ReadOptions(options_).Deadline(left))
                              : ReadLaterPage();
    if (!page.ok()) return std::move(done_)(page.status());
    // The count of the first page is of the whole range; later pages count from their own start.
    const int64_t all = static_cast<int64_t>(entries_.size()) + page->value.count;
    if (all > options_.max_entries()) {
      return std::move(done_)(internal::TooManyEntriesError(
          fmt::format("{}: the prefix has {} keys, which exceeds max_entries ({}); scan a longer "
                      "prefix, read the range in pages, or raise the limit",
                      what_.ToText(), all, options_.max_entries())));
    }
    for (Entry& entry : page->value.entries) {
      bytes_ += static_cast<int64_t>(entry.key.size() + entry.value.size());
      entries_.push_back(std::move(entry));
    }
    if (!page->value.more || page->value.entries.empty()) {
      return std::move(done_)(Read<std::vector<Entry>>{std::move(entries_), fresh_, incarnation_});
    }
    Next();
  }

  void Next() {
    query_.key = entries_.back().key + '\0';
    query_.revision = fresh_.revision();
    const int64_t entry_bytes = bytes_ / static_cast<int64_t>(entries_.size()) + 1;
    query_.limit = std::clamp<int64_t>(kPageBytesAimed / entry_bytes, 1, kPageMax);
    ReadLaterPage();
  }

  void ReadLaterPage() {
    impl_->NextPage(
        what_, query_, incarnation_, TimeLeft(),
        [self = this->shared_from_this()](auto page) { self->OnPage(std::move(page)); });
  }

  ImplType* const impl_;
  const CallName what_;
  const ReadOptions options_;
  Done<Read<std::vector<Entry>>> done_;
  const std::chrono::steady_clock::time_point start_ = std::chrono::steady_clock::now();
  RangeQuery query_;
  Freshness fresh_;
  uint64_t incarnation_ = 0;
  std::vector<Entry> entries_;
  int64_t bytes_ = 0;
};

}  // namespace

void Client::Scan(std::string_view prefix, const ReadOptions& options,
                  Done<Read<std::vector<Entry>>> done) {
  using Answer = std::vector<Entry>;
  if (auto local =
          impl_->Local<Answer>(prefix, PrefixEnd(prefix), options, ReadPrefix(prefix, options))) {
    return impl_->Deliver<Read<Answer>>(*std::move(local), std::move(done));
  }
  auto then = [impl = impl_.get(), prefix = std::string(prefix), options,
               done = std::move(done)](Result<Answer> answer) mutable {
    std::move(done)(
        impl->OrLocal<Answer>(prefix, options, std::move(answer), ReadPrefix(prefix, options)));
  };
  std::make_shared<ScanJob<Impl>>(
      impl_.get(), prefix, impl_->Allowed(prefix, PrefixEnd(prefix), options), std::move(then))
      ->Start();
}

void Client::Put(std::string_view key, std::string_view value, const WriteOptions& options,
                 Done<WriteResult> done) {
  impl_->Put(key, value, options, std::move(done));
}

void Client::Delete(std::string_view key, const WriteOptions& options, Done<WriteResult> done) {
  impl_->DeleteRange(What("Delete", key), RangeQuery::Key(key), options, std::move(done));
}

void Client::DeletePrefix(std::string_view prefix, const WriteOptions& options,
                          Done<WriteResult> done) {
  impl_->DeleteRange(What("DeletePrefix", prefix), RangeQuery::Prefix(prefix), options,
                     std::move(done));
}

void Client::Commit(const Txn& txn, const WriteOptions& options, Done<TxnResult> done) {
  impl_->Commit(txn, options, std::move(done));
}

void Client::Propose(const std::vector<Op>& changes, const ProposeOptions& options,
                     Done<uint64_t> done) {
  impl_->Propose(changes, options, std::move(done));
}

absl::StatusOr<uint64_t> Client::Propose(const std::vector<Op>& changes,
                                         const ProposeOptions& options) {
  return WaitFor<uint64_t>(impl_->loop(),
                           [&](auto done) { Propose(changes, options, std::move(done)); });
}

Mirror* Client::mirror(std::string_view key_or_prefix) const {
  internal::MirrorImpl* mirror = impl_->FindMirror(key_or_prefix);
  return mirror == nullptr ? nullptr : mirror->handle();
}

absl::StatusOr<std::shared_ptr<internal::LiveCore>> Client::OpenLive(
    std::string_view key, ParseAny parse, internal::LiveCore::Any default_value) {
  if (!impl_->InOwnProcess()) return internal::Dispatcher::AfterFork();
  internal::MirrorImpl* mirror = impl_->FindMirror(key);
  if (mirror != nullptr) return mirror->OpenLive(key, parse, std::move(default_value));
  return absl::FailedPreconditionError(base::ToAbsl(fmt::format(
      "\"{}\" is not under a mirrored prefix: add its prefix to ClientOptions::prefixes",
      base::Printable(key))));
}

Link Client::state(std::string_view key_or_prefix) const {
  internal::MirrorImpl* mirror = impl_->FindMirror(key_or_prefix);
  if (mirror == nullptr) return Link::kConnecting;
  if (impl_->InOwnProcess()) return mirror->link();
  // A child's copy: nobody feeds it, and its link is not the one of the fork.
  return mirror->expired().has_value() ? Link::kExpired : Link::kStale;
}

std::string Client::Dump() const {
  if (!impl_->InOwnProcess()) {
    return std::string(base::Message(internal::Dispatcher::AfterFork())) + "\n";
  }
  std::string out;
  impl_->dispatcher().DumpTo(&out);
  if (impl_->mirrors() != nullptr) out += impl_->mirrors()->Dump();
  return out;
}

std::string Client::Metrics() const {
  if (!impl_->InOwnProcess()) return "";  // the parent's are the parent's to tell
  std::string out;
  impl_->dispatcher().MetricsTo(&out);
  if (impl_->mirrors() != nullptr) out += impl_->mirrors()->Metrics();
  return out;
}

absl::StatusOr<WriteResult> Client::Resolve(const absl::Status& maybe_committed,
                                            const WriteOptions& options) {
  const internal::OwnWriteWait wait(impl_->mirrors(), options.deadline);
  // The status does not say which keys were written.
  return wait.AfterChangeIn({.key = std::string(1, '\0'), .range_end = std::string(1, '\0')},
                            WaitFor<WriteResult>(impl_->loop(), [&](Done<WriteResult> done) {
                              impl_->Resolve(maybe_committed, options, std::move(done));
                            }));
}

Result<std::optional<Entry>> Client::Get(std::string_view key, const ReadOptions& options) {
  if (auto local = impl_->Local<std::optional<Entry>>(key, "", options, ReadKey(key)))
    return *local;
  return WaitFor<Read<std::optional<Entry>>>(
      impl_->loop(), [&](auto done) { Get(key, options, std::move(done)); });
}

Result<std::vector<Entry>> Client::Scan(std::string_view prefix, const ReadOptions& options) {
  if (auto local = impl_->Local<std::vector<Entry>>(prefix, PrefixEnd(prefix), options,
                                                    ReadPrefix(prefix, options))) {
    return *std::move(local);
  }
  return WaitFor<Read<std::vector<Entry>>>(
      impl_->loop(), [&](auto done) { Scan(prefix, options, std::move(done)); });
}

Result<RangeResult> Client::Range(const RangeQuery& query, const ReadOptions& options) {
  return WaitFor<Read<RangeResult>>(impl_->loop(),
                                    [&](auto done) { Range(query, options, std::move(done)); });
}

absl::StatusOr<WriteResult> Client::Put(std::string_view key, std::string_view value,
                                        const WriteOptions& options) {
  const internal::OwnWriteWait wait(impl_->mirrors(), options.deadline);
  return wait.AfterPut(key, WaitFor<WriteResult>(impl_->loop(), [&](auto done) {
                         Put(key, value, options, std::move(done));
                       }));
}

absl::StatusOr<WriteResult> Client::Delete(std::string_view key, const WriteOptions& options) {
  const internal::OwnWriteWait wait(impl_->mirrors(), options.deadline);
  return wait.AfterChangeIn(RangeQuery::Key(key),
                            WaitFor<WriteResult>(impl_->loop(), [&](auto done) {
                              Delete(key, options, std::move(done));
                            }));
}

absl::StatusOr<WriteResult> Client::DeletePrefix(std::string_view prefix,
                                                 const WriteOptions& options) {
  const internal::OwnWriteWait wait(impl_->mirrors(), options.deadline);
  return wait.AfterChangeIn(RangeQuery::Prefix(prefix),
                            WaitFor<WriteResult>(impl_->loop(), [&](auto done) {
                              DeletePrefix(prefix, options, std::move(done));
                            }));
}

absl::StatusOr<TxnResult> Client::Commit(const Txn& txn, const WriteOptions& options) {
  const internal::OwnWriteWait wait(impl_->mirrors(), options.deadline);
  return wait.AfterCommit(txn, WaitFor<TxnResult>(impl_->loop(), [&](auto done) {
                            Commit(txn, options, std::move(done));
                          }));
}

}  // namespace holdfast
