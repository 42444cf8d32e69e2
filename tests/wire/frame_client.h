// A connection in HTTP/2 to a SteppedPort. When a method returns, the port has done all it can.
#pragma once

#include <array>
#include <chrono>
#include <string>
#include <string_view>

#include "tests/wire/frames.h"
#include "tests/wire/stepped_port.h"

namespace holdfast::server::frames {

class Client : public Heard {
 public:
  explicit Client(SteppedPort* port, const std::string& hello = Hello(),
                  Serves serves = Serves::kAll)
      : port_(port), socket_(port->Connect(Protocol::kHttp2, serves)) {
    Send(hello);
  }

  // False: the port did not take all of it.
  bool Send(std::string_view bytes) {
    while (!bytes.empty()) {
      const size_t count = socket_.Write(bytes).value_or(0);
      Wait({});
      if (count == 0) return false;
      bytes.remove_prefix(count);
    }
    return true;
  }
  void Wait(std::chrono::milliseconds time) {
    port_->Run(time);
    std::array<char, kFrameBytesMax> bytes;
    while (reads && !closed) {
      const Socket::Moved count = socket_.Read(bytes);
      closed = !count.has_value();
      if (count.value_or(0) == 0) return;
      Add({bytes.data(), *count});
      port_->Run();
    }
  }
  void Release() {
    port_->Release();
    Wait({});
  }
  void Vanish() {
    socket_ = Socket();
    port_->Run();
  }
  // A call on that stream gets its answer.
  bool IsServed(int stream) {
    Send(Say(stream, "there?"));
    return streams[stream].body == Message("there?") && streams[stream].status() == "0 ";
  }

  bool reads = true;
  bool closed = false;

 private:
  SteppedPort* const port_;
  Socket socket_;
};

}  // namespace holdfast::server::frames
