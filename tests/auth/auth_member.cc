#include "tests/auth/auth_member.h"

#include <utility>

#include "base/proto_buffer.h"
#include "tests/grpc_deadline.h"

namespace holdfast::server::testing {
namespace {

using google::protobuf::Message;

std::unique_ptr<Message> NewMessage(const google::protobuf::Descriptor* type) {
  auto* const factory = google::protobuf::MessageFactory::generated_factory();
  return std::unique_ptr<Message>(factory->GetPrototype(type)->New());
}

std::unique_ptr<KvStateMachine> OpenMachine(const std::string& dir, Proposer* pipeline) {
  return KvStateMachine::Open({.dir = dir, .cluster_id = 11, .store = {}, .pipeline = pipeline})
      .value();
}

}  // namespace

TextCall::TextCall(const std::shared_ptr<grpc::Channel>& channel, const std::string& method,
                   const Metadata& metadata) {
  const auto* const pool = google::protobuf::DescriptorPool::generated_pool();
  method_ = pool->FindMethodByName("etcdserverpb." + method);
  if (method_ == nullptr) method_ = pool->FindMethodByName("holdfast.v1." + method);
  CHECK_MSG(method_ != nullptr, method);
  for (const auto& [key, value] : metadata) context_.AddMetadata(key, value);
  context_.set_deadline(GrpcDeadline(absl::Seconds(30)));
  const std::string path = fmt::format("/{}/{}", method_->service()->full_name(), method_->name());
  stream_ = grpc::GenericStub(channel).PrepareCall(&context_, path, &queue_);
  stream_->StartCall(this);
  Await();
}

TextCall::~TextCall() { context_.TryCancel(); }

bool TextCall::Await() {
  void* tag = nullptr;
  bool ok = false;
  return queue_.Next(&tag, &ok) && ok;
}

void TextCall::Write(const std::string& request) {
  const std::unique_ptr<Message> message = NewMessage(method_->input_type());
  CHECK_MSG(google::protobuf::TextFormat::ParseFromString(request, message.get()), request);
  const grpc::Slice bytes(message->SerializeAsString());
  stream_->Write(grpc::ByteBuffer(&bytes, 1), this);
  Await();
  if (method_->client_streaming()) return;
  stream_->WritesDone(this);  // The server waits for the half-close before it starts the call.
  Await();
}

std::string TextCall::Read() {
  grpc::ByteBuffer bytes;
  stream_->Read(&bytes, this);
  if (!Await()) {
    grpc::Status status;
    stream_->Finish(&status, this);
    Await();
    return fmt::format("{} {}", static_cast<int>(status.error_code()), status.error_message());
  }
  const std::unique_ptr<Message> message = NewMessage(method_->output_type());
  CHECK(base::ParseFromBuffer(bytes, message.get()));
  if (const auto* header = method_->output_type()->FindFieldByName("header")) {
    message->GetReflection()->ClearField(message.get(), header);
  }
  std::string text = Text(*message);
  std::replace(text.begin(), text.end(), '"', '\'');
  return text.empty() ? "OK" : "OK " + text;
}

void LaggingNode::Propose(std::string payload, absl::AnyInvocable<void(absl::Status) &&> refused) {
  if (catch_up) std::exchange(catch_up, nullptr)();
  FakeNode::Propose(std::move(payload), std::move(refused));
}

void LaggingNode::ReadIndex(absl::Duration timeout, ReadDone done) {
  if (catch_up) std::exchange(catch_up, nullptr)();
  FakeNode::ReadIndex(timeout, std::move(done));
}

AuthMember::AuthMember()
    : pipeline_(RequestPipeline::Create(base::Runtime::System(), {.origin = 42})),
      machine_(OpenMachine(dir_ / "member", pipeline_.get())),
      node_(machine_.get()),
      admission_(base::Runtime::System(), &node_, nullptr, pipeline_.get()) {
  pipeline_->SetNode(&node_);
  member_ = {base::Runtime::System(), {11, FakeNode::kSelf}, &node_, machine_.get(),
             pipeline_.get(),         &admission_,           &peers_};
  auth_ = std::make_unique<Auth>(AuthHost{member_, [this] { return is_replaying_log_; }},
                                 Auth::Options{.data_dir = dir_.path(),
                                               .identities = {.token_ttl = absl::Minutes(1)},
                                               .bcrypt_cost = base::kBcryptCostMin,
                                               .password_min_length = 2});
  kv_ = KvService::Create(member_, {.stream_part_bytes = 1});
  exchange_ = ExchangeService::Create(member_, {}, kv_->reads());
  sessions_ = std::make_unique<SessionService>(member_, SessionService::Options());
  mirrors_ = MirrorService::Create(member_, {.part_bytes = 1});
  hub_ = WatchHub::Create({.limits = {.refused_streams = 2}, .admission = &admission_});
  machine_->AddListener(hub_.get());
  hub_->Start(member_, /*threads=*/false);
  watches_ = WatchService::Create(hub_.get(), &admission_);

  std::vector<RpcService*> services = auth_->client_services();
  services.insert(services.end(), {kv_->service(), exchange_->service(), sessions_.get(),
                                   mirrors_->service(), watches_->service()});
  for (RpcService* service : services) CHECK_OK(auth_->interceptor()->Install(service));
  server_ = std::make_unique<TestServer>(services);
  // A small, fixed flow-control window keeps the member from sending far ahead of a test that reads
  // a stream.
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_HTTP2_BDP_PROBE, 0);
  arguments.SetInt(GRPC_ARG_HTTP2_STREAM_LOOKAHEAD_BYTES, 64 << 10);
  channel_ = server_->Connect(arguments);
  Apply({"cluster_birth { incarnation: 1 }"});
}

AuthMember::~AuthMember() {
  watches_->Stop();
  mirrors_->Stop();
  exchange_->Stop();
  kv_->Stop();
  auth_->Stop();
  pipeline_->Stop();
  server_->Shutdown();
}

void AuthMember::EnableAuthWithUsers() {
  CallAsRoot("UserAdd", "name: 'root' password: 'pw-root'");
  CallAsRoot("UserGrantRole", "user: 'root' role: 'root'");
  CallAsRoot("UserAdd", "name: 'ann' password: 'pw-ann'");
  CallAsRoot("RoleAdd", "name: 'r'");
  CallAsRoot("RoleGrantPermission",
             "name: 'r' perm { permType: READWRITE key: 'a' range_end: 'c' }");
  CallAsRoot("UserGrantRole", "user: 'ann' role: 'r'");
  CallAsRoot("AuthEnable");
  root_ = Login("root", "pw-root");
  ann_ = Login("ann", "pw-ann");
}

Metadata AuthMember::Login(const std::string& user, const std::string& password,
                           const Metadata& with) {
  const std::string response =
      Call(with, "Auth.Authenticate", fmt::format("name: '{}' password: '{}'", user, password));
  if (!response.starts_with("OK")) return {{"refused", response}};
  return {{"token", Parse<etcdserverpb::AuthenticateResponse>(response.substr(2)).token()}};
}

std::unique_ptr<TextCall> AuthMember::Open(const Metadata& who, const std::string& method,
                                           const std::string& request) {
  auto call = std::make_unique<TextCall>(channel_, method, who);
  call->Write(request);
  return call;
}

std::string AuthMember::Call(const Metadata& who, const std::string& method,
                             const std::string& request) {
  return Open(who, method, request)->Read();
}

void AuthMember::CallAsRoot(const std::string& method, const std::string& request) {
  EXPECT_EQ(Call(root_, "Auth." + method, request), "OK") << method << " " << request;
}

void AuthMember::Apply(const std::vector<std::string>& commands, KvStateMachine* to) {
  KvStateMachine* const machine = to != nullptr ? to : machine_.get();
  const std::shared_ptr<const AuthTables> tables = machine->auth();
  std::vector<raft::EntryRef> entries;
  for (const std::string& text : commands) {
    const bool is_change = text.starts_with("kind:");
    auto command = Parse<command::v1::Command>(is_change ? "" : text);
    if (is_change) command.set_auth(Parse<auth::v1::Change>(text).SerializeAsString());
    if (const UserRecord* root = tables->FindUser(kRoot)) command.set_user_id(root->id());
    auto entry = std::make_shared<storage::Entry>();
    entry->term = Term(3);
    entry->index = machine->applied() + entries.size() + 1;
    entry->payload = command.SerializeAsString();
    entries.push_back(std::move(entry));
  }
  CHECK_OK(machine->Apply(entries));
}

void AuthMember::ApplyOnCatchUp(const std::vector<std::string>& commands) {
  node_.catch_up = [this, commands] { Apply(commands); };
}

void AuthMember::LoseQuorum(absl::Duration age) {
  node_.set_leader(NodeId(), Term(3), age);
  node_.set_reads(FakeNode::Mode::kRefuse);
  node_.set_proposals(FakeNode::Mode::kRefuse);
  node_.set_claim(raft::Claim{base::RealClock::Get()->Sample(), age, Index()});
}

void AuthMember::DispatchWatches() {
  while (hub_->StepDispatch() || hub_->StepCatchUp()) {
  }
  hub_->Tick();
  hub_->CheckInvariants();
}

}  // namespace holdfast::server::testing
