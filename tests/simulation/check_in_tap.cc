#include "tests/simulation/check_in_tap.h"

#include <nghttp2/nghttp2.h>

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "base/check.h"
#include "tests/simulation/callers.h"

namespace holdfast::simulation {
namespace {

constexpr std::string_view kHttp2Preface = NGHTTP2_CLIENT_MAGIC;
constexpr std::string_view kCheckInPath = "/holdfast.v1.Rollouts/CheckIn";
constexpr size_t kFrameHeadBytes = 9;
constexpr size_t kMessageHeadBytes = 5;

std::deque<ObservedCheckIn>& CheckInsOfThisRun() {
  static auto* const check_ins = new std::deque<ObservedCheckIn>;
  return *check_ins;
}

uint32_t BigEndianNumber(std::string_view bytes) {
  uint32_t number = 0;
  for (const char byte : bytes) number = number << 8 | static_cast<uint8_t>(byte);
  return number;
}

// Returns false until `bytes` has a whole gRPC message.
bool ParseWholeMessage(std::string_view bytes, google::protobuf::Message* message) {
  if (bytes.size() < kMessageHeadBytes ||
      bytes.size() != kMessageHeadBytes + BigEndianNumber(bytes.substr(1, 4)))
    return false;
  CHECK(message->ParseFromString(std::string(bytes.substr(kMessageHeadBytes))));
  return true;
}

// Follows one connection to a client port. The clients use neither padding nor priorities.
class TappedConnection {
 public:
  void Add(bool is_request, std::string_view bytes) {
    if (is_other_protocol_) return;
    std::string& buffer = is_request ? requests_ : responses_;
    buffer += bytes;
    if (is_request && inflater_ == nullptr && !ReadPreface()) return;
    std::string_view rest = buffer;
    while (rest.size() >= kFrameHeadBytes) {
      const size_t size = BigEndianNumber(rest.substr(0, 3));
      if (rest.size() < kFrameHeadBytes + size) break;
      AddFrame(is_request, rest.substr(0, kFrameHeadBytes), rest.substr(kFrameHeadBytes, size));
      rest.remove_prefix(kFrameHeadBytes + size);
    }
    buffer = std::string(rest);
  }

 private:
  struct Call {
    std::string request;
    std::string response;
    ObservedCheckIn* check_in = nullptr;
  };

  bool ReadPreface() {
    if (requests_.size() < kHttp2Preface.size()) return false;
    is_other_protocol_ = !requests_.starts_with(kHttp2Preface);
    if (is_other_protocol_) return false;
    requests_.erase(0, kHttp2Preface.size());
    nghttp2_hd_inflater* inflater = nullptr;
    CHECK(nghttp2_hd_inflate_new(&inflater) == 0);
    inflater_.reset(inflater);
    return true;
  }

  void AddFrame(bool is_request, std::string_view head, std::string_view payload) {
    const auto type = static_cast<uint8_t>(head[3]);
    const uint32_t stream = BigEndianNumber(head.substr(5, 4));
    if (is_request && (type == NGHTTP2_HEADERS || type == NGHTTP2_CONTINUATION))
      return AddHeaders(stream, payload, (head[4] & NGHTTP2_FLAG_END_HEADERS) != 0);
    const auto found = calls_.find(stream);
    if (type != NGHTTP2_DATA || payload.empty() || found == calls_.end()) return;
    Call& call = found->second;
    if (is_request) {
      ObservedCheckIn check_in = {.at = Now()};
      if (ParseWholeMessage(call.request += payload, &check_in.request))
        call.check_in = &CheckInsOfThisRun().emplace_back(std::move(check_in));
    } else if (v1::CheckInResponse response;
               ParseWholeMessage(call.response += payload, &response)) {
      call.check_in->response = std::move(response);
      calls_.erase(found);
    }
  }

  // The headers of all calls are decoded, because they share one table.
  void AddHeaders(uint32_t stream, std::string_view block, bool is_last) {
    const auto text = [](const uint8_t* bytes, size_t size) {
      return std::string_view(reinterpret_cast<const char*>(bytes), size);
    };
    for (int flags = NGHTTP2_HD_INFLATE_EMIT;
         (flags & NGHTTP2_HD_INFLATE_EMIT) != 0 || !block.empty();) {
      nghttp2_nv header;
      const ssize_t used = nghttp2_hd_inflate_hd2(inflater_.get(), &header, &flags,
                                                  reinterpret_cast<const uint8_t*>(block.data()),
                                                  block.size(), is_last ? 1 : 0);
      CHECK(used >= 0);
      block.remove_prefix(static_cast<size_t>(used));
      if ((flags & NGHTTP2_HD_INFLATE_EMIT) != 0 && text(header.name, header.namelen) == ":path" &&
          text(header.value, header.valuelen) == kCheckInPath)
        calls_.try_emplace(stream);
    }
    if (is_last) nghttp2_hd_inflate_end_headers(inflater_.get());
  }

  bool is_other_protocol_ = false;
  std::string requests_;
  std::string responses_;
  std::unique_ptr<nghttp2_hd_inflater, void (*)(nghttp2_hd_inflater*)> inflater_ = {
      nullptr, nghttp2_hd_inflate_del};
  std::map<uint32_t, Call> calls_;  // The unanswered check-ins, by stream.
};

}  // namespace

void TapCheckIns() {
  ObserveTraffic([](const Traffic& traffic) {
    static auto* const connections = new std::map<uint64_t, TappedConnection>;
    if (traffic.server->runs_member && traffic.port == kClientPort)
      (*connections)[traffic.connection].Add(traffic.is_request, traffic.bytes);
  });
}

const std::deque<ObservedCheckIn>& TappedCheckIns() { return CheckInsOfThisRun(); }

}  // namespace holdfast::simulation
