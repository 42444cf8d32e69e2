#include "server/apply/session_table.h"

#include <fmt/format.h>

#include "base/strings.h"

namespace holdfast::server {
namespace {

constexpr size_t kWord = sizeof(uint64_t);
constexpr size_t kAnsweredWords = kSessionWindow / 64;
static_assert(kAnsweredWords * 64 == kSessionWindow);
constexpr std::bitset<kSessionWindow> kLowWord(UINT64_MAX);
// digest, op, kind, code, revision
constexpr size_t kResultHeaderBytes = kWord + 4 + 1 + 4 + kWord;

// Takes numbers off the front; the caller has checked the size.
uint64_t Take64(std::string_view* bytes) {
  const uint64_t value = base::ReadBigEndian64(*bytes);
  bytes->remove_prefix(kWord);
  return value;
}

uint32_t Take32(std::string_view* bytes) {
  const uint32_t value = base::ReadBigEndian32(*bytes);
  bytes->remove_prefix(4);
  return value;
}

absl::Status TookEffect(uint64_t sequence, uint64_t revision, std::string_view but) {
  return absl::AlreadyExistsError(
      fmt::format("holdfast: SESSION_ANSWER_TOO_LARGE: the write with session sequence {} took "
                  "effect, once, at revision {}; {}",
                  sequence, revision, but));
}

}  // namespace

std::string SessionMetaKey(uint64_t session) {
  std::string key = kMetaSessionPrefix;
  base::AppendBigEndian64(key, session);
  return key;
}

bool ParseSessionMetaKey(std::string_view key, uint64_t* session) {
  const std::string_view prefix = kMetaSessionPrefix;
  if (!key.starts_with(prefix) || key.size() != prefix.size() + kWord) return false;
  *session = base::ReadBigEndian64(key.substr(prefix.size()));
  return true;
}

std::string SessionResultMetaKey(uint64_t session, uint64_t sequence) {
  std::string key = kMetaSessionResultPrefix;
  base::AppendBigEndian64(key, session);
  base::AppendBigEndian64(key, sequence);
  return key;
}

std::string Encode(const SessionClockRecord& record) {
  std::string bytes;
  bytes.reserve(4 * kWord);
  for (const uint64_t number : {record.now_ms, record.sessions, record.cursor, record.generation}) {
    base::AppendBigEndian64(bytes, number);
  }
  return bytes;
}

bool Decode(std::string_view bytes, SessionClockRecord* record) {
  if (bytes.size() != 4 * kWord) return false;
  record->now_ms = Take64(&bytes);
  record->sessions = Take64(&bytes);
  record->cursor = Take64(&bytes);
  record->generation = Take64(&bytes);
  return true;
}

std::string Encode(const SessionRecord& record) {
  std::string bytes;
  bytes.reserve((4 + kAnsweredWords) * kWord);
  for (const uint64_t number : {record.generation, record.ttl_ms, record.used_ms, record.lowest}) {
    base::AppendBigEndian64(bytes, number);
  }
  for (size_t word = 0; word < kAnsweredWords; ++word) {
    base::AppendBigEndian64(bytes, (record.answered >> (word * 64) & kLowWord).to_ullong());
  }
  if (record.owner != 0) base::AppendBigEndian64(bytes, record.owner);
  return bytes;
}

bool Decode(std::string_view bytes, SessionRecord* record) {
  constexpr size_t kWithoutOwner = (4 + kAnsweredWords) * kWord;
  if (bytes.size() != kWithoutOwner && bytes.size() != kWithoutOwner + kWord) return false;
  record->generation = Take64(&bytes);
  record->ttl_ms = Take64(&bytes);
  record->used_ms = Take64(&bytes);
  record->lowest = Take64(&bytes);
  record->answered.reset();
  for (size_t word = 0; word < kAnsweredWords; ++word) {
    record->answered |= std::bitset<kSessionWindow>(Take64(&bytes)) << (word * 64);
  }
  record->owner = bytes.empty() ? 0 : Take64(&bytes);
  return true;
}

std::string Encode(const SessionResult& result) {
  std::string bytes;
  bytes.reserve(kResultHeaderBytes + result.text.size());
  base::AppendBigEndian64(bytes, result.digest);
  base::AppendBigEndian32(bytes, result.op);
  bytes.push_back(static_cast<char>(result.kind));
  base::AppendBigEndian32(bytes, result.code);
  base::AppendBigEndian64(bytes, result.revision);
  bytes.append(result.text);
  return bytes;
}

bool Decode(std::string_view bytes, SessionResult* result) {
  if (bytes.size() < kResultHeaderBytes) return false;
  result->digest = Take64(&bytes);
  result->op = Take32(&bytes);
  const auto kind = static_cast<uint8_t>(bytes.front());
  bytes.remove_prefix(1);
  if (kind > static_cast<uint8_t>(SessionResult::Kind::kRefusal)) return false;
  result->kind = static_cast<SessionResult::Kind>(kind);
  result->code = Take32(&bytes);
  result->revision = Take64(&bytes);
  result->text = bytes;
  return true;
}

absl::Status ErrSessionExpired(uint64_t session) {
  return absl::AbortedError(
      fmt::format("holdfast: SESSION_EXPIRED: write session {:x} is unknown or has expired. This "
                  "write was not executed now, but an earlier attempt may have been: read the keys "
                  "to check, then write in a new session",
                  session));
}

absl::Status ErrSessionForked(uint64_t session, uint64_t sequence) {
  return absl::AbortedError(
      fmt::format("holdfast: SESSION_FORKED: sequence {} of session {:x} belongs to another write, "
                  "so two writers share one session (after a fork, or on a cloned machine); this "
                  "write had no effect: give each process its own client, then write again",
                  sequence, session));
}

absl::Status ErrSessionAcknowledged(uint64_t sequence) {
  return absl::AbortedError(
      fmt::format("holdfast: SESSION_ACKNOWLEDGED: session sequence {} was acknowledged, so its "
                  "answer is forgotten; it was not executed now: a new write needs a new sequence",
                  sequence));
}

absl::Status ErrSessionAnswerTooLarge(uint64_t sequence, uint64_t revision) {
  return TookEffect(
      sequence, revision,
      "its response was too large to be kept: read the keys, at that revision if necessary");
}

absl::Status ErrSessionAnswerWithheld(uint64_t sequence, uint64_t revision) {
  return TookEffect(sequence, revision, "the caller no longer has permission to read its response");
}

absl::Status ErrTooManySessions() {
  return absl::ResourceExhaustedError(
      fmt::format("holdfast: the limit of {} write sessions is reached: close some, or wait until "
                  "idle ones expire",
                  kSessionsMax));
}

}  // namespace holdfast::server
