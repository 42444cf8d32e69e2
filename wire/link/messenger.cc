#include "wire/link/messenger.h"

#include <sys/eventfd.h>

#include <algorithm>
#include <utility>

#include "base/strings.h"
#include "wire/link/limits.h"

namespace holdfast::server {
namespace {

constexpr char kMessengerStops[] = "this member is stopping";

}  // namespace

absl::StatusOr<std::unique_ptr<Messenger>> Messenger::Start(const Options& options) {
  std::unique_ptr<Messenger> messenger(new Messenger(options));
  Messenger* const self = messenger.get();
  self->keeps_sweeping_ = Socket(eventfd(0, EFD_CLOEXEC));
  if (self->keeps_sweeping_.fd() >= 0) {
    self->loop_ = options.start_loop("hf-peers", [self] { self->Sweep(); });
  }
  if (self->loop_ == nullptr) return absl::ResourceExhaustedError("no file descriptors are left");
  self->connector_ = std::make_unique<Connector>(self->loop_, options.tls);
  self->loop_->Post([self] { self->loop_->Watch(self->keeps_sweeping_.fd(), 0, [](uint32_t) {}); });
  return messenger;
}

void Messenger::Serve(const LinkMethod& method, std::function<void(const LinkCallRef&)> handler) {
  loop_->Post([this, served = ServedMethod{method, std::move(handler)}] {
    common_.methods.push_back(served);
  });
}

void Messenger::Accept(Socket socket) {
  auto link = std::make_shared<PeerLink>(loop_, &common_, Remote::Of(socket.fd()).ToString(), "");
  const std::lock_guard lock(mutex_);
  if (stopping_) return;
  links_.push_back({link});
  loop_->Post([link, socket = std::move(socket)]() mutable { link->Begin(std::move(socket)); });
}

std::shared_ptr<PeerLink> Messenger::NewLinkTo(std::string_view url) {
  const absl::StatusOr<Url> parsed = ParseUrl(url);
  auto link = std::make_shared<PeerLink>(loop_, &common_, std::string(url),
                                         parsed.value_or(Url()).Address());
  if (stopping_ || !parsed.ok()) {
    link->Close(stopping_ ? kMessengerStops : base::Message(parsed.status()));
    return link;
  }
  links_.push_back({link});
  loop_->Post([this, link, to = *parsed] {
    connector_->Connect(to, [link](absl::StatusOr<Socket> socket) {
      socket.ok() ? link->Begin(*std::move(socket))
                  : link->Close(base::Message(socket.status()), IsBarred(socket.status()));
    });
  });
  return link;
}

LinkCallRef Messenger::Call(const Destination& to, const LinkMethod& method,
                            absl::Duration timeout) {
  const std::lock_guard lock(mutex_);
  std::shared_ptr<PeerLink> to_url;
  for (const Entry& entry : links_) {
    const PeerLink::Facts facts = entry.link->facts();
    if (facts.closed || !facts.can_call) continue;
    if (to.member && facts.member == to.member) return entry.link->Open(method, timeout);
    if (entry.link->dialed() && entry.link->remote() == to.url) to_url = entry.link;
  }
  if (to_url != nullptr) {
    LinkCallRef call = to_url->Open(method, timeout);
    // The loop may have closed it as idle since the check above.
    if (!to_url->facts().closed || call->sent()) return call;
  }
  return NewLinkTo(to.url)->Open(method, timeout);
}

LinkCallRef Messenger::Dial(std::string_view url, const LinkMethod& method) {
  const std::lock_guard lock(mutex_);
  return NewLinkTo(url)->Open(method, absl::InfiniteDuration());
}

void Messenger::RunOnThread(const LinkCallRef& call, std::function<void()> work) {
  const std::lock_guard lock(mutex_);
  if (stopping_) return call->Finish(absl::UnavailableError(kMessengerStops));
  if (threads_.TryPost(std::move(work)) == base::Pool::Verdict::kTaken) return;
  call->Finish(absl::ResourceExhaustedError("too many calls from other members are queued"));
}

void Messenger::Stop() {
  {
    const std::lock_guard lock(mutex_);
    if (loop_ == nullptr || std::exchange(stopping_, true)) return;
  }
  // Each Close makes the loop process that connection once more.
  for (const Entry& entry : links()) entry.link->Close(kMessengerStops);
  loop_->Stop();
  connector_.reset();
  threads_.Stop();
}

std::vector<Messenger::Entry> Messenger::links() const {
  const std::lock_guard lock(mutex_);
  return links_;
}

void Messenger::Sweep() {
  connector_->Sweep();
  for (const Entry& entry : links()) entry.link->Sweep();
  const std::lock_guard lock(mutex_);
  std::erase_if(links_, [](const Entry& entry) { return entry.link->facts().closed; });
}

size_t Messenger::CountMembers(std::string_view protocol) const {
  return std::ranges::count_if(links(), [protocol](const Entry& entry) {
    const PeerLink::Facts facts = entry.link->facts();
    return facts.member && facts.protocol == protocol;
  });
}

std::optional<Messenger::Entry> Messenger::Idlest() const {
  std::optional<Entry> busy;
  for (const Entry& entry : links()) {
    const PeerLink::Facts facts = entry.link->facts();
    if (entry.link->dialed() || facts.closed || facts.member) continue;
    if (facts.idle) return entry;
    if (!busy.has_value()) busy = entry;
  }
  return busy;
}

std::optional<Messenger::Clock::time_point> Messenger::idle_since() {
  const std::optional<Entry> idlest = Idlest();
  return idlest.has_value() ? std::optional(idlest->since) : std::nullopt;
}

bool Messenger::CloseIdlest() {
  const std::optional<Entry> idlest = Idlest();
  if (idlest.has_value()) idlest->link->Close("closed to admit another connection");
  return idlest.has_value();
}

size_t Messenger::Count() {
  return std::ranges::count_if(links(), [](const Entry& entry) {
    return !entry.link->dialed() && !entry.link->facts().closed;
  });
}

}  // namespace holdfast::server
