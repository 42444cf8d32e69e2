// Detects failed writes to std::cout, and reports their cause. A program that prints results keeps
// a StandardOutput alive for all of main() and calls Finish() at the end, so that no command has to
// check each line that it prints.
//
// Any thread may use std::cout, just as without this class.
#pragma once

#include <mutex>
#include <streambuf>
#include <string>
#include <string_view>

namespace holdfast::base {

// If standard input, output or error is closed at startup (`2>&-`), the next files that are opened
// get those descriptors, and printed text could end up in the store's own files. This function
// fills them with descriptors on which reading input or writing output fails. Call it first in
// main(). The constructor of StandardOutput calls it too.
void ReserveStandardDescriptors();

class StandardOutput : public std::streambuf {
 public:
  // `program` is the prefix of the message on standard error.
  explicit StandardOutput(std::string_view program);
  ~StandardOutput() override;
  StandardOutput(const StandardOutput&) = delete;
  StandardOutput& operator=(const StandardOutput&) = delete;

  // Flushes the output. If not everything was written, prints the cause on standard error and
  // returns false. It prints nothing if the reader has closed the pipe, as in `| head`.
  bool Finish();

 private:
  int_type overflow(int_type c) override;
  std::streamsize xsputn(const char* bytes, std::streamsize n) override;
  int sync() override;
  bool Write();  // Writes all of pending_.

  const std::string program_;
  std::streambuf* const previous_buffer_;
  std::mutex mutex_;
  std::string pending_;
  int error_ = 0;  // The first errno. Nothing is written after it.
};

}  // namespace holdfast::base
