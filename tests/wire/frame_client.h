// A raw HTTP/2 client for tests, connected to a SteppedPort (a server without threads). It sends
// the bytes that the test gives it, and decodes the server's frames into the fields of its base
// class. When a method returns, the server has done all the work that it can.
#pragma once

#include <array>
#include <chrono>
#include <string>
#include <string_view>

#include "tests/wire/frames.h"
#include "tests/wire/stepped_port.h"

namespace holdfast::server::frames {

class Client : public ReceivedFrames {
 public:
  // Connects, and sends `preface`. `port_kind` limits which requests the server accepts on the
  // connection. `port` must outlive the client.
  explicit Client(SteppedPort* port, const std::string& preface = ClientPreface(),
                  PortKind port_kind = PortKind::kAll)
      : port_(port), socket_(port->Connect(Protocol::kHttp2, port_kind)) {
    Send(preface);
  }

  // Returns false if the server did not accept all the bytes.
  bool Send(std::string_view bytes) {
    while (!bytes.empty()) {
      const size_t count = socket_.Write(bytes).value_or(0);
      Wait({});
      if (count == 0) return false;
      bytes.remove_prefix(count);
    }
    return true;
  }
  // Advances the server's time, and reads what the server has sent.
  void Wait(std::chrono::milliseconds time) {
    port_->Run(time);
    std::array<char, kFrameBytesMax> bytes;
    while (reads && !closed) {
      const Socket::IoResult count = socket_.Read(bytes);
      closed = !count.has_value();
      if (count.value_or(0) == 0) return;
      Add({bytes.data(), *count});
      port_->Run();
    }
  }
  // Lets the server continue the calls that it holds, and reads their responses.
  void Release() {
    port_->Release();
    Wait({});
  }
  // Closes the socket without a GOAWAY.
  void Disconnect() {
    socket_ = Socket();
    port_->Run();
  }
  // Makes an echo call on the given stream, and returns whether it succeeded.
  bool IsServed(int stream) {
    Send(EchoRequest(stream, "there?"));
    return streams[stream].body == Message("there?") && streams[stream].status() == "0 ";
  }

  // Set this to false to simulate a client that does not read.
  bool reads = true;
  // Whether the server has closed the connection.
  bool closed = false;

 private:
  SteppedPort* const port_;
  Socket socket_;
};

}  // namespace holdfast::server::frames
