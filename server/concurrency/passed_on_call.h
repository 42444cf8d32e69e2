// A unary call that is answered by one inner call. Cancelled by its caller, it cancels that one,
// and is answered when that one ends.
#pragma once

#include <utility>

#include "server/concurrency/inner_client.h"
#include "wire/grpc/reactor.h"

namespace holdfast::server {

class PassedOnCall : public UnaryReactor {
 public:
  // Before the reactor is handed to the port. The inner call's end calls Finish.
  void CancelsWith(InnerClient::Call inner) { inner_ = std::move(inner); }

  void OnCancel() override {
    if (inner_ != nullptr) inner_->Cancel();
  }
  void OnDone() override { delete this; }

 private:
  InnerClient::Call inner_;
};

}  // namespace holdfast::server
