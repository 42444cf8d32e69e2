#include "base/log.h"

#include <unistd.h>

#include <atomic>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <mutex>
#include <string>

#include <spdlog/sinks/base_sink.h>
#include <spdlog/sinks/stdout_color_sinks.h>
#include <spdlog/spdlog.h>

#include "absl/time/time.h"
#include "base/log_queue.h"
#include "base/user_text.h"

namespace holdfast::base {
namespace {

spdlog::level::level_enum ToSpdlog(LogLevel level) {
  switch (level) {
    case LogLevel::kDebug:
      return spdlog::level::debug;
    case LogLevel::kInfo:
      return spdlog::level::info;
    case LogLevel::kWarn:
      return spdlog::level::warn;
    case LogLevel::kError:
      return spdlog::level::err;
  }
  return spdlog::level::err;
}

const char* LinePattern(std::string_view member) {
  return member.empty() ? "%Y-%m-%dT%H:%M:%S.%e %^%L%$ %v" : "%Y-%m-%dT%H:%M:%S.%e %^%L%$ %n %v";
}

// Null in the client library and in holdfastctl, which write to standard error directly.
std::atomic<LogQueue*> process_log_queue = nullptr;

std::atomic<bool> logs_json = false;

std::string LogJsonString(std::string_view text) {
  std::string quoted = "\"";
  for (const char c : IsUtf8(text) ? std::string(text) : EscapeForMessage(text, text.size())) {
    if (c == '"' || c == '\\') quoted += '\\';
    quoted +=
        static_cast<unsigned char>(c) < ' ' ? fmt::format("\\u{:04x}", int{c}) : std::string(1, c);
  }
  return quoted + '"';
}

std::string JsonLogLine(const spdlog::details::log_msg& message) {
  constexpr const char* kLevels[] = {"debug", "debug", "info", "warn", "error", "fatal"};
  return fmt::format(
      R"({{"level":"{}","ts":"{}","member":{},"msg":{}}})"
      "\n",
      kLevels[message.level],
      absl::FormatTime("%Y-%m-%dT%H:%M:%E6SZ", absl::FromChrono(message.time), absl::UTCTimeZone()),
      LogJsonString({message.logger_name.data(), message.logger_name.size()}),
      LogJsonString({message.payload.data(), message.payload.size()}));
}

class QueueSink final : public spdlog::sinks::base_sink<std::mutex> {
 public:
  explicit QueueSink(std::string member) : member_(std::move(member)) {
    set_pattern(LinePattern(member_));
  }

  std::string Notice(uint64_t count) {
    const std::string text =
        fmt::format("dropped {} log lines because standard error did not accept them", count);
    const std::lock_guard lock(mutex_);
    return Format({member_, spdlog::level::warn, text});
  }

 private:
  void sink_it_(const spdlog::details::log_msg& message) override {
    process_log_queue.load()->Add(Format(message));
  }
  void flush_() override {}

  std::string Format(const spdlog::details::log_msg& message) {
    if (logs_json) return JsonLogLine(message);
    spdlog::memory_buf_t buffer;
    formatter_->format(message, buffer);
    std::string line(buffer.data(), buffer.size());
    if (colored_) {
      // The colors of spdlog's own sink, for the levels from trace to error.
      constexpr const char* kColors[] = {"", "\033[36m", "\033[32m", "\033[33;1m", "\033[31;1m"};
      line.insert(message.color_range_end, "\033[m");
      line.insert(message.color_range_start, kColors[message.level]);
    }
    return line;
  }

  const std::string member_;
  const bool colored_ = spdlog::sinks::stderr_color_sink_mt().should_color();
};

// Libraries end the process without FlushLog(). gRPC and Protobuf log a line and call abort(). The
// C++ runtime writes an uncaught exception to standard error itself, which may block.
void FlushLogAtCrash() {
  std::signal(SIGABRT, [](int) {
    process_log_queue.load()->FlushWithoutLocks();
    std::signal(SIGABRT, SIG_DFL);
    std::raise(SIGABRT);
  });
  static const std::terminate_handler kPrintAndAbort = std::get_terminate();
  std::set_terminate([] {
    process_log_queue.load()->FlushWithoutLocks();
    std::signal(SIGALRM, [](int) { std::abort(); });
    alarm(std::chrono::ceil<std::chrono::seconds>(LogQueue::kMaxWait).count());
    kPrintAndAbort();
  });
}

}  // namespace

absl::Status SetUpLog(std::string_view level, std::string_view member) {
  auto parsed = spdlog::level::info;
  if (level == "debug") {
    parsed = spdlog::level::debug;
  } else if (level == "info") {
    parsed = spdlog::level::info;
  } else if (level == "warn") {
    parsed = spdlog::level::warn;
  } else if (level == "error") {
    parsed = spdlog::level::err;
  } else {
    return absl::InvalidArgumentError("unknown log level '" + std::string(level) +
                                      "': use debug, info, warn or error");
  }
  auto logger = std::make_shared<spdlog::logger>(
      std::string(member), std::make_shared<spdlog::sinks::stderr_color_sink_mt>());
  spdlog::set_default_logger(std::move(logger));
  spdlog::set_level(parsed);
  spdlog::set_pattern(LinePattern(member));
  spdlog::flush_on(spdlog::level::info);
  return absl::OkStatus();
}

void StartLogQueue(bool as_json) {
  logs_json = as_json;
  spdlog::logger* const logger = spdlog::default_logger_raw();
  const auto sink = std::make_shared<QueueSink>(logger->name());
  process_log_queue =
      new LogQueue(WriteStandardError, [sink](uint64_t count) { return sink->Notice(count); });
  logger->sinks() = {sink};
  FlushLogAtCrash();
}

uint64_t DroppedLogLines() {
  const LogQueue* const queue = process_log_queue;
  return queue != nullptr ? queue->dropped() : 0;
}

int WriteLogAndWait(std::string_view text) {
  LogQueue* const queue = process_log_queue;
  return queue != nullptr ? queue->AddAndWait(std::string(text)) : WriteStandardError(text);
}

void WriteLastLogLine(std::string_view text) {
  LogQueue* const queue = process_log_queue;
  if (queue != nullptr)
    queue->Add(logs_json ? JsonLogLine({spdlog::default_logger_raw()->name(),
                                        spdlog::level::critical, Trim(text)})
                         : std::string(text));
  FlushLog();
  if (queue != nullptr) return;
  std::fwrite(text.data(), 1, text.size(), stderr);
  std::fflush(stderr);
}

void FlushLog() {
  if (LogQueue* const queue = process_log_queue) {
    queue->Flush();
  } else if (auto* logger = spdlog::default_logger_raw()) {
    logger->flush();
  }
}

void SilenceLog() { spdlog::set_level(spdlog::level::off); }

bool LogEnabled(LogLevel level) {
  return spdlog::default_logger_raw()->should_log(ToSpdlog(level));
}

void WriteLog(LogLevel level, fmt::string_view format, fmt::format_args args) {
  spdlog::default_logger_raw()->log(ToSpdlog(level), fmt::vformat(format, args));
}

}  // namespace holdfast::base
