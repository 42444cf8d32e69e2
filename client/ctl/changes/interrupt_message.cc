#include "client/ctl/changes/interrupt_message.h"

#include <unistd.h>

#include <atomic>
#include <forward_list>

#include "client/ctl/exit_code.h"

namespace holdfast::ctl {
namespace {

std::atomic<const std::string*> last_words = nullptr;

void SayLastWords(int) {
  const std::string& text = *last_words.load();
  [[maybe_unused]] const ssize_t written = write(STDERR_FILENO, text.data(), text.size());
  _exit(kMaybeCommitted);
}

}  // namespace

LastWords::LastWords(const std::string& text) {
  Set(text);
  struct sigaction action = {};
  action.sa_handler = SayLastWords;
  for (size_t i = 0; i < kSignals.size(); ++i) {
    sigaction(kSignals[i], nullptr, &before_[i]);
    if (before_[i].sa_handler != SIG_IGN) sigaction(kSignals[i], &action, nullptr);
  }
}

LastWords::~LastWords() {
  for (size_t i = 0; i < kSignals.size(); ++i) sigaction(kSignals[i], &before_[i], nullptr);
}

void LastWords::Set(const std::string& text) {
  // The messages are never freed, because the signal handler may be reading any of them on another
  // thread. A command sets at most two.
  static auto* const all = new std::forward_list<std::string>();
  if (all->empty() || all->front() != text) all->push_front(text);
  last_words.store(&all->front());
}

}  // namespace holdfast::ctl
