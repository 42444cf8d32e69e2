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

void Messenger::Serve(const PeerMethod& method, std::function<void(const PeerCallRef&)> handler) {
  loop_->Post([this, served = ServedMethod{method, std::move(handler)}] {
    common_.methods.push_back(served);
  });
}

void Messenger::Accept(Socket socket) {
  auto connection = std::make_shared<PeerConnection>(
      loop_, &common_, RemoteAddress::Of(socket.fd()).ToString(), /*outgoing=*/false);
  const std::lock_guard lock(mutex_);
  if (stopping_) return;
  connections_.push_back({connection});
  loop_->Post(
      [connection, socket = std::move(socket)]() mutable { connection->Begin(std::move(socket)); });
}

std::shared_ptr<PeerConnection> Messenger::NewConnectionTo(std::string_view url) {
  const absl::StatusOr<Url> parsed = ParseUrl(url);
  auto connection = std::make_shared<PeerConnection>(loop_, &common_, std::string(url),
                                                     /*outgoing=*/true);
  if (stopping_ || !parsed.ok()) {
    connection->Close(stopping_ ? kMessengerStops : base::Message(parsed.status()));
    return connection;
  }
  connections_.push_back({connection});
  loop_->Post([this, connection, to = *parsed] {
    connector_->Connect(to, [connection](absl::StatusOr<Socket> socket) {
      socket.ok()
          ? connection->Begin(*std::move(socket))
          : connection->Close(base::Message(socket.status()), IsTlsMismatch(socket.status()));
    });
  });
  return connection;
}

PeerCallRef Messenger::Call(const Destination& to, const PeerMethod& method,
                            absl::Duration timeout) {
  const std::lock_guard lock(mutex_);
  std::shared_ptr<PeerConnection> to_url;
  for (const Entry& entry : connections_) {
    const PeerConnection::Info info = entry.connection->info();
    if (info.closed) continue;
    if (to.member && info.member == to.member) return entry.connection->Open(method, timeout);
    if (entry.connection->outgoing() && entry.connection->remote() == to.url)
      to_url = entry.connection;
  }
  if (to_url != nullptr) {
    PeerCallRef call = to_url->Open(method, timeout);
    // The loop may have closed it as idle since the check above.
    if (!to_url->info().closed || call->sent()) return call;
  }
  return NewConnectionTo(to.url)->Open(method, timeout);
}

PeerCallRef Messenger::CallOnNewConnection(std::string_view url, const PeerMethod& method) {
  const std::lock_guard lock(mutex_);
  return NewConnectionTo(url)->Open(method, absl::InfiniteDuration());
}

void Messenger::RunOnThread(const PeerCallRef& call, std::function<void()> work) {
  const std::lock_guard lock(mutex_);
  if (stopping_) return call->Finish(absl::UnavailableError(kMessengerStops));
  if (threads_.TryPost(std::move(work)) == base::Pool::PostResult::kAccepted) return;
  call->Finish(absl::ResourceExhaustedError("too many calls from other members are queued"));
}

void Messenger::Stop() {
  {
    const std::lock_guard lock(mutex_);
    if (loop_ == nullptr || std::exchange(stopping_, true)) return;
  }
  // Each Close makes the loop process that connection once more.
  for (const Entry& entry : connections()) entry.connection->Close(kMessengerStops);
  loop_->Stop();
  connector_.reset();
  threads_.Stop();
}

std::vector<Messenger::Entry> Messenger::connections() const {
  const std::lock_guard lock(mutex_);
  return connections_;
}

void Messenger::Sweep() {
  connector_->Sweep();
  for (const Entry& entry : connections()) entry.connection->Sweep();
  const std::lock_guard lock(mutex_);
  std::erase_if(connections_, [](const Entry& entry) { return entry.connection->info().closed; });
}

size_t Messenger::CountMembers(std::string_view protocol) const {
  return std::ranges::count_if(connections(), [protocol](const Entry& entry) {
    const PeerConnection::Info info = entry.connection->info();
    return info.member && info.protocol == protocol;
  });
}

std::optional<Messenger::Entry> Messenger::Idlest() const {
  std::optional<Entry> busy;
  for (const Entry& entry : connections()) {
    const PeerConnection::Info info = entry.connection->info();
    if (entry.connection->outgoing() || info.closed || info.member) continue;
    if (info.idle) return entry;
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
  if (idlest.has_value()) idlest->connection->Close("closed to admit another connection");
  return idlest.has_value();
}

size_t Messenger::Count() {
  return std::ranges::count_if(connections(), [](const Entry& entry) {
    return !entry.connection->outgoing() && !entry.connection->info().closed;
  });
}

}  // namespace holdfast::server
