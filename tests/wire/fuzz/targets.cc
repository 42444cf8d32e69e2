// A libFuzzer target for each parser in wire/. HOLDFAST_FUZZ selects the target, by the name of its
// directory in seeds/. In addition to the sanitizers' checks, each target CHECKs invariants that
// must hold for any input.
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/strings/str_split.h"
#include "base/check.h"
#include "base/strings.h"
#include "bench/cluster/certificates.h"
#include "tests/link/stepped_peer_connection.h"
#include "tests/wire/fuzz/formats.h"
#include "tests/wire/stepped_port.h"
#include "wire/grpc/framing.h"
#include "wire/http/http_request_parser.h"
#include "wire/link/limits.h"
#include "wire/net/url.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {
namespace {

// A separator in a connection's input. The bytes before it are sent separately, and the byte after
// it selects the event that happens next.
constexpr std::string_view kPause = "~~";

void FuzzClientConnection(Protocol protocol, std::string_view input) {
  // The limits are small enough for short inputs to reach them.
  SteppedPort port({.max_streams = 8,
                    .max_head_bytes = 1024,
                    .max_message_bytes = 32'768,
                    .max_connection_bytes = 80'000,
                    .max_bytes = 300'000,
                    .max_connection_http_requests = 2,
                    .resets_at_once = 4});
  Socket client(port.Connect(protocol));
  while (true) {
    const size_t pause = input.find(kPause);
    client.Write(input.substr(0, pause));
    port.Run();
    if (pause == std::string_view::npos || input.size() == pause + kPause.size()) return;
    const char event = input[pause + kPause.size()];
    input.remove_prefix(pause + kPause.size() + 1);
    if (event == 'r') client.DiscardInput();
    if (event == 'a') port.Release();
    if (event == 's') port.Run(std::chrono::seconds(1));
    if (event == 'm') port.Run(std::chrono::minutes(1));
    if (event == 'd') port.http2().Drain();
    if (event == 'i') port.http2().tracker().CloseIdlest();
    if (event == 'e') client.EndWriting();
    if (event == 'c' && port.seen.begun > 0 && port.seen.done == 0) port.seen.cancel_last();
  }
}

// The first bytes must be the handshake, as in production. The event 'f' is followed by a
// frame's type, call number and body. This function adds the frame's checksums, which a fuzzer
// would never find.
void FuzzPeerConnection(std::string_view input) {
  for (const bool outgoing : {false, true}) {
    size_t open = 0;
    PeerCallRef last;
    const auto echo = [&](const PeerCallRef& call) {
      ++open;
      last = call;
      call->Listen({[call](const std::vector<std::string>& messages) {
                      for (const std::string& message : messages) {
                        CHECK(message.size() <= kSmallMethod.message_bytes_max);
                        call->Write(message);
                      }
                    },
                    [&open](const absl::Status& status) {
                      CHECK(open-- > 0 && status.message().find('\n') == std::string::npos);
                    }});
    };
    SteppedPeerConnection end(outgoing);
    end.common.methods.back().handler = echo;
    end.Begin();
    for (const auto step : absl::StrSplit(base::ToAbsl(input), base::ToAbsl(kPause))) {
      if (step.empty()) continue;
      const char event = step[0];
      const std::string_view bytes(step.data() + 1, step.size() - 1);
      if (event == 'r') end.TakeSent();
      if (event == 's') end.Run(std::chrono::seconds(1));
      if (event == 'e') end.test_socket.EndWriting();
      if (event == 'o' && outgoing) echo(end.connection->Open(kSmallMethod, absl::Seconds(1)));
      if (event == 'a' && last != nullptr) last->WriteLast("answer");
      if (event == 'c' && last != nullptr) last->Cancel(absl::AbortedError("enough"));
      const bool adds_checksums = event == 'f' && bytes.size() >= 2;
      end.Receive(adds_checksums ? EncodePeerFrame(bytes[0], bytes[1], bytes.substr(2)) : bytes);
      CHECK(end.connection->info().protocol.empty() || open <= PeerLimits::kMaxCalls);
    }
    // After any input, the timeouts must end every call and close the connection.
    for (int i = 0; i < 3; ++i) end.Run(PeerLimits::kIncomingIdleTimeout);
    CHECK(end.closed() && open == 0 && end.common.unidentified_bytes == 0);
  }
}

std::shared_ptr<const TlsContext> MakeTls() {
  const std::string dir =
      std::filesystem::temp_directory_path() / ("holdfast-fuzz-" + std::to_string(getpid()));
  const test::Credentials server = test::Authority(dir).Server();
  TlsOptions options;
  options.cert_file = server.cert_file;
  options.key_file = server.key_file;
  std::shared_ptr<const TlsContext> context = TlsContext::Open(options).value();
  std::filesystem::remove_all(dir);
  return context;
}

void FuzzHandshake(std::string_view input) {
  static const SteppedPort kQuietProcess;
  static const std::shared_ptr<const TlsContext> kTls = MakeTls();
  for (const bool secured : {false, true}) {
    std::array<int, 2> ends{};
    CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data()) == 0);
    Rejections rejections;
    Socket client(ends[0]);
    ConnectionHandshake handshake(Socket{ends[1]}, secured ? kTls : nullptr, true, &rejections);
    for (const auto half : {input.substr(0, input.size() / 2), input.substr(input.size() / 2)}) {
      client.Write(half);
      const ConnectionHandshake::State state = handshake.Step();
      // This client never reads, so it cannot complete a TLS handshake.
      CHECK(!secured || (state != ConnectionHandshake::State::kHttp1 &&
                         state != ConnectionHandshake::State::kHttp2));
    }
  }
}

std::vector<std::string> MessagesOf(std::string_view input, size_t piece) {
  constexpr size_t kLimit = 20'000;
  MessageReader reader(kLimit, /*may_be_compressed=*/true);
  std::vector<std::string> messages;
  for (size_t at = 0; at < input.size(); at += piece) {
    reader.Add(input.substr(at, piece));
    while (reader.NextMessageBytes().value_or(0) > 0) {
      const absl::StatusOr<std::string_view> message = reader.Take();
      if (!message.ok()) return messages;
      CHECK(message->size() <= kLimit);
      messages.emplace_back(*message);
      reader.Shrink();
    }
  }
  return messages;
}

// Everything that the parser returns for `input` if that arrives in pieces of this size.
std::string RequestsOf(std::string_view input, size_t piece) {
  using Event = HttpRequestParser::Event;
  HttpRequestParser parser({.max_head_bytes = 8192, .max_headers = 8});
  std::string seen;
  size_t complete = 0;
  for (size_t at = 0; at < input.size(); at += piece) {
    parser.Add(input.substr(at, piece));
    for (Event event = parser.Next(); event != Event::kNeedMore; event = parser.Next()) {
      if (event == Event::kError) return seen.substr(0, complete);
      if (event == Event::kHead) seen += parser.TakeHead().target;
      if (event == Event::kBody) seen += parser.body();
      if (event == Event::kEnd) complete = (seen += '\n').size();
    }
  }
  return seen.substr(0, complete);
}

void FuzzHttp1(std::string_view input) {
  FuzzClientConnection(Protocol::kHttp1, input);
  CHECK(RequestsOf(input, 1) == RequestsOf(input, input.size()));
}

void ReadMessages(std::string_view input) {
  CHECK(MessagesOf(input, 3) == MessagesOf(input, input.size()));
}

void ReadValues(std::string_view input) {
  CHECK(ParseGrpcTimeout(input).value_or(std::chrono::seconds(0)).count() >= 0);
  CHECK(!IsGrpcContentType(input) || input.starts_with("application/"));
  CHECK(DecodeBinaryValue(input).value_or("").size() <= input.size());
  CHECK(DecodeBinaryValue(EncodeBinaryValue(input)) == input);
  const std::string text = EscapeStatusText(input);
  CHECK(text.size() <= kStatusTextBytesMax && !text.starts_with(' ') && !text.ends_with(' '));
  CHECK(std::all_of(text.begin(), text.end(), [](char c) { return c >= ' ' && c <= '~'; }));
}

void ReadAddresses(std::string_view input) {
  for (const Url& url : ParseUrlList(input).value_or(std::vector<Url>())) {
    CHECK(ParseUrl(url.ToString()).value() == url);
  }
  HttpRequest request;
  CHECK(!ParseTarget(input, &request) || request.path.starts_with('/'));
  CHECK(!WithoutEmptySteps(input).starts_with("//"));
}

using Target = void (*)(std::string_view);

Target ChosenTarget() {
  const std::map<std::string, Target> targets = {
      {"addresses", ReadAddresses},
      {"env", FuzzEnvFile},
      {"form", FuzzForm},
      {"json", FuzzJson},
      {"properties", FuzzProperties},
      {"greeting", FuzzHandshake},
      {"http1", FuzzHttp1},
      {"http2", [](std::string_view input) { FuzzClientConnection(Protocol::kHttp2, input); }},
      {"link", FuzzPeerConnection},
      {"messages", ReadMessages},
      {"values", ReadValues},
  };
  const char* const name = std::getenv("HOLDFAST_FUZZ");
  CHECK_MSG(name != nullptr && targets.contains(name), "HOLDFAST_FUZZ names no target");
  return targets.at(name);
}

}  // namespace
}  // namespace holdfast::server

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const auto kTarget = holdfast::server::ChosenTarget();
  kTarget({reinterpret_cast<const char*>(data), size});
  return 0;
}
