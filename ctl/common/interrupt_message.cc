#include "ctl/common/interrupt_message.h"

#include <unistd.h>

#include <atomic>
#include <forward_list>

#include "ctl/common/exit_code.h"

namespace holdfast::ctl {
namespace {

std::atomic<const std::string*> interrupt_message_text = nullptr;

void PrintInterruptMessageAndExit(int) {
  const std::string& text = *interrupt_message_text.load();
  [[maybe_unused]] const ssize_t written = write(STDERR_FILENO, text.data(), text.size());
  _exit(kMaybeCommitted);
}

}  // namespace

InterruptMessage::InterruptMessage(const std::string& text) {
  Set(text);
  struct sigaction action = {};
  action.sa_handler = PrintInterruptMessageAndExit;
  for (size_t i = 0; i < kSignals.size(); ++i) {
    sigaction(kSignals[i], nullptr, &previous_actions_[i]);
    if (previous_actions_[i].sa_handler != SIG_IGN) sigaction(kSignals[i], &action, nullptr);
  }
}

InterruptMessage::~InterruptMessage() {
  for (size_t i = 0; i < kSignals.size(); ++i)
    sigaction(kSignals[i], &previous_actions_[i], nullptr);
}

void InterruptMessage::Set(const std::string& text) {
  // The messages are never freed, because the signal handler may be reading any of them on another
  // thread. A command sets at most two.
  static auto* const all = new std::forward_list<std::string>();
  if (all->empty() || all->front() != text) all->push_front(text);
  interrupt_message_text.store(&all->front());
}

}  // namespace holdfast::ctl
