// SHA-256 of data that arrives in pieces.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::ctl {

class Sha256 {
 public:
  Sha256();
  ~Sha256();
  Sha256(const Sha256&) = delete;
  Sha256& operator=(const Sha256&) = delete;
  void Add(std::string_view bytes);
  std::string Finish();  // 32 bytes; nothing may be added any more

 private:
  void* context_;
};

}  // namespace holdfast::ctl
