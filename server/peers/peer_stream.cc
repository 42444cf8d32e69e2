#include "server/peers/peer_stream.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/peers/peer_calls.h"
#include "server/peers/peer_validation.h"

namespace holdfast::server {
namespace {

constexpr size_t kSiteBytesShown = 64;

absl::Status Refusal(const std::string& text) {
  return absl::FailedPreconditionError(base::ToAbsl(text));
}

}  // namespace

PeerStream::PeerStream(const PeerTransport::Options& options, Owner* owner, PeerCallRef call,
                       NodeId dialed)
    : options_(options),
      self_(options.self),
      owner_(owner),
      call_(std::move(call)),
      dialed_(dialed),
      peer_(dialed),
      peer_level_(options.program_level) {}

void PeerStream::Start() {
  if (dialed_) call_->Write(EncodeHello(OwnHello()));
  const auto on_end = [self = shared_from_this()](const absl::Status& why) {
    if (const PeerCallRef entries = self->entries_call()) entries->Cancel(absl::CancelledError());
    // That the peer broke it off is no refusal: the next one may stand.
    const bool lost = why.ok() || absl::IsCancelled(why);
    self->owner_->OnStreamDone(
        self.get(),
        lost ? absl::UnavailableError(fmt::format("it reports: {}", base::Message(why))) : why);
  };
  call_->Listen({std::bind_front(&PeerStream::OnFrames, this), on_end});
}

absl::Status PeerStream::CheckLevel() const {
  const uint32_t level = peer_level_.load();
  if (level >= options_.program_level) return absl::OkStatus();  // we hold no data above our own
  return CheckSupportsClusterVersion(peer_, level, options_.data_level());
}

void PeerStream::Send(const std::vector<const raft::Message*>& messages) {
  if (!opened_ || closed_) return;
  if (const absl::Status level = CheckLevel(); !level.ok()) return Close(level);
  const PeerCallRef entries = entries_call();
  if (entries == nullptr) return SendOn(*call_, messages);
  std::vector<const raft::Message*> urgent;
  std::vector<const raft::Message*> bulk;
  for (const raft::Message* message : messages) {
    (raft::TravelsWithEntries(*message) ? bulk : urgent).push_back(message);
  }
  if (!urgent.empty()) SendOn(*call_, urgent);
  if (!bulk.empty()) SendOn(*entries, bulk);
}

PeerCallRef PeerStream::entries_call() const {
  const std::lock_guard lock(entries_mutex_);
  return entries_;
}

void PeerStream::UseForEntries(const PeerCallRef& call) {
  if (!opened_ || call_->ended() || entries_call() != nullptr) {
    return call->Cancel(absl::FailedPreconditionError("the stream takes no call for entries"));
  }
  {
    const std::lock_guard lock(entries_mutex_);
    entries_ = call;
  }
  const std::shared_ptr<PeerStream> self = shared_from_this();
  // Once call_ is over, the owner may have had OnStreamDone, and nothing may follow that.
  call->Listen({[self](const std::vector<std::string>& frames) {
                  if (!self->call_->ended()) self->OnFrames(frames);
                },
                [self](const absl::Status&) {
                  self->call_->Cancel(absl::UnavailableError("its call for entries has ended"));
                }});
}

void PeerStream::SendOn(PeerCall& call, const std::vector<const raft::Message*>& messages) {
  size_t queued = call.unsent();
  std::string frame;
  PeerTraffic::Totals traffic;
  const auto write = [&] {
    traffic.sent_bytes += frame.size();
    call.Write(std::exchange(frame, {}));
  };
  for (const raft::Message* message : messages) {
    const size_t bytes = MaxEncodedBytes(*message);
    if (bytes > options_.max_frame_bytes) {
      if (!warnings_.Allow()) continue;
      LOG_ERROR(
          "a message to member {:x} is longer than max_frame_bytes ({}) and is never sent: raise "
          "it",
          peer_.value, options_.max_frame_bytes);
    } else if (queued > 0 && queued + bytes > options_.max_queued_bytes) {
      ++traffic.unsent_messages;
      if (!warnings_.Allow()) continue;
      LOG_WARN("dropped messages to member {:x}: {} bytes are queued already", peer_.value, queued);
    } else {
      if (frame.size() + bytes > options_.max_frame_bytes) write();
      AppendMessage(*message, &frame);
      queued += bytes;
    }
  }
  if (!frame.empty()) write();
  options_.traffic->Add(peer_, traffic);
}

// What came together is one input of the node, up to the size of a frame.
void PeerStream::OnFrames(const std::vector<std::string>& frames) {
  std::vector<raft::Message> messages;
  size_t bytes = 0;
  const auto deliver = [&] {
    if (bytes > 0) options_.traffic->Add(peer_, {.received_bytes = bytes});
    if (!messages.empty()) owner_->OnMessages(*this, std::exchange(messages, {}));
    bytes = 0;
  };
  for (const std::string& encoded : frames) {
    if (closed_) return;
    absl::StatusOr<PeerFrame> frame = DecodeFrame(encoded);
    if (!frame.ok()) return Refuse(frame.status());
    if (!opened_) {
      const absl::Status hello = TakeHello(*frame);
      if (!hello.ok()) return Refuse(hello);
      // The reason for a refusal follows with the end of the call.
      if (!dialed_ || !frame->hello->refuses()) owner_->OnGreeted(this);
      continue;
    }
    if (const absl::Status wrong = CheckMessages(*frame); !wrong.ok()) return Close(wrong);
    if (frame->neighbors || bytes + encoded.size() > options_.max_frame_bytes) deliver();
    if (frame->neighbors) owner_->OnNeighbors(*this, *frame->neighbors);
    bytes += encoded.size();
    std::ranges::move(frame->messages, std::back_inserter(messages));
  }
  deliver();
}

raft::v1::Hello PeerStream::OwnHello() const {
  raft::v1::Hello hello;
  hello.set_protocol(kPeerProtocol);
  hello.set_cluster_id(options_.cluster_id);
  hello.set_from(self_.value);
  hello.set_to(peer_.value);
  hello.set_disk_id(options_.disk_id);
  const protocol::StoreId store = options_.store();
  hello.set_incarnation(store.incarnation);
  if (store.known()) hello.set_store(store.ToText());
  *hello.mutable_history() = options_.history();
  hello.set_level(options_.program_level);
  hello.set_entries_call(true);
  hello.set_routes(true);
  hello.set_site(options_.site);
  owner_->Introduce(&hello);
  return hello;
}

absl::Status PeerStream::TakeHello(const PeerFrame& frame) {
  if (!frame.hello || !frame.messages.empty()) {
    return Refusal("the first frame of a peer stream must be a hello and nothing else");
  }
  const raft::v1::Hello& hello = *frame.hello;
  if (hello.protocol() != kPeerProtocol) {
    return Refusal(fmt::format(
        "member {:x} speaks peer protocol {}, member {:x} speaks {}: upgrade the older one",
        hello.from(), hello.protocol(), self_.value, kPeerProtocol));
  }
  // Nothing else in the hello of such a release is acted on, because it may mean something else.
  if (absl::Status old = CheckSupportsClusterVersion(NodeId(hello.from()), hello.level());
      !old.ok()) {
    if (!dialed_) peer_ = NodeId(hello.from());  // Warnings are limited for each member.
    return old;
  }
  // A member of an older store stops as soon as it reads this store's id.
  greets_in_refusal_ =
      options_.is_in_use() ||
      protocol::Compare(StoreIn(hello), options_.store()) != protocol::Lineage::kOlder;
  contradicts_ = hello.cluster_id() == options_.cluster_id &&
                 (hello.contradicts() || options_.contradicts(hello.history()));
  if (absl::Status status = owner_->Screen(hello, dialed_, contradicts_); !status.ok())
    return status;
  if (dialed_ && hello.refuses()) return absl::OkStatus();
  if (hello.to() != self_.value) {
    return Refusal(
        fmt::format("member {:x} expected member {:x} at the address of member {:x}. That is "
                    "normal for a moment after a member was replaced. If it lasts, member {:x} has "
                    "a wrong peer URL",
                    hello.from(), hello.to(), self_.value, hello.to()));
  }
  if (hello.from() == 0 || hello.from() == self_.value ||
      (dialed_ && hello.from() != peer_.value)) {
    return Refusal(
        fmt::format("member {:x} identifies itself as member {:x}", peer_.value, hello.from()));
  }
  if (!dialed_) peer_ = NodeId(hello.from());
  peer_identity_.set_id(hello.from());
  peer_identity_.set_disk_id(hello.disk_id());
  peer_identity_.set_incarnation(hello.incarnation());
  peer_identity_.set_level(hello.level());
  peer_site_ = base::Printable(hello.site(), kSiteBytesShown);
  peer_level_.store(hello.level());
  return absl::OkStatus();
}

absl::Status PeerStream::CheckMessages(const PeerFrame& frame) const {
  if (frame.hello) return Refusal("a second hello on one stream");
  if (absl::Status old = CheckLevel(); !old.ok()) return old;
  for (const raft::Message& message : frame.messages) {
    const bool from_peer = message.from == peer_ && message.to != peer_;
    const bool to_self = message.to == self_ && message.from != self_;
    // A relayed message has one end on this stream, so it takes one extra hop at most.
    if (!from_peer && !to_self) {
      return absl::InvalidArgumentError(base::ToAbsl(
          fmt::format("a message from {:x} to {:x} on the stream of members {:x} and {:x}",
                      message.from.value, message.to.value, peer_.value, self_.value)));
    }
  }
  return absl::OkStatus();
}

void PeerStream::Open() {
  call_->IdentifyMember(peer_);
  if (!dialed_) call_->Write(EncodeHello(OwnHello()));
  opened_ = true;
  if (!dialed_) return;
  const PeerCallRef entries =
      call_->OpenOnSameConnection({kEntriesPath, options_.max_frame_bytes + kFrameSlackBytes});
  entries->Write("");  // The other end closes a call that has no first message.
  UseForEntries(entries);
}

void PeerStream::Close(const absl::Status& why) {
  closed_ = true;
  call_->Cancel(why);
}

void PeerStream::Refuse(const absl::Status& why) {
  if (dialed_ || opened_) return Close(why);
  closed_ = true;
  // The peer has to know whose refusal this is before it acts on it.
  if (greets_in_refusal_) {
    raft::v1::Hello hello = OwnHello();
    hello.set_contradicts(contradicts_);
    hello.set_refuses(true);
    call_->Write(EncodeHello(hello));
  }
  call_->Finish(why);
}

}  // namespace holdfast::server
