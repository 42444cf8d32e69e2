#include <gtest/gtest.h>
#include <openssl/err.h>
#include <openssl/evp.h>

#include <memory>
#include <string>
#include <vector>

#include "base/pem.h"

namespace holdfast::base {
namespace {

using TestKey = std::unique_ptr<EVP_PKEY, void (*)(EVP_PKEY*)>;

TestKey NewKey() { return {EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"), EVP_PKEY_free}; }

TestKey NextKey(PemReader& reader) {
  TestKey key(reader.Next(PEM_read_bio_PrivateKey), EVP_PKEY_free);
  ERR_clear_error();
  return key;
}

std::string PemOf(const TestKey& key, const EVP_CIPHER* cipher = nullptr) {
  const std::unique_ptr<BIO, int (*)(BIO*)> out(BIO_new(BIO_s_mem()), BIO_free);
  char passphrase[] = "secret";
  EXPECT_EQ(PEM_write_bio_PrivateKey(out.get(), key.get(), cipher, nullptr, 0, nullptr, passphrase),
            1);
  std::string pem(BIO_ctrl_pending(out.get()), '\0');
  BIO_read(out.get(), pem.data(), static_cast<int>(pem.size()));
  return pem;
}

TEST(Pem, SplitFindsBlocksWhereverTheyBegin) {
  const std::vector<PemBlock> blocks =
      SplitPem("x\n  -----BEGIN A-----\nYQ==\n-----END A----------BEGIN B C-----Yg==-----END B C")
          .value_or(std::vector<PemBlock>());
  ASSERT_EQ(blocks.size(), 2U);
  EXPECT_EQ(blocks[0].label, "A");
  EXPECT_EQ(blocks[0].base64, "\nYQ==\n");
  EXPECT_EQ(blocks[1].label, "B C");
  EXPECT_EQ(blocks[1].base64, "Yg==");
}

TEST(Pem, SplitReturnsNoBlocksForOtherText) {
  for (const char* text : {"", "<html>"}) {
    const auto blocks = SplitPem(text);
    EXPECT_TRUE(blocks.has_value() && blocks->empty()) << text;
  }
}

TEST(Pem, SplitRejectsAnIncompleteBlock) {
  const std::string whole = "-----BEGIN A-----\nYQ==\n-----END A-----\n";
  for (const std::string part :
       {"-----BEGIN A-----\nYQ==\n", "YQ==\n-----END A-----\n", "-----BEGIN A\n-----END A-----"}) {
    EXPECT_FALSE(SplitPem(part).has_value()) << part;
    EXPECT_FALSE(SplitPem(part + whole).has_value()) << part;
    EXPECT_FALSE(SplitPem(whole + part).has_value()) << part;
  }
}

TEST(Pem, NormalizePutsEachBlockAtTheStartOfALine) {
  EXPECT_EQ(NormalizePem("  -----BEGIN A-----\r\n\r\n\tYQ==\r-----END A-----\xEF\xBB\xBF"
                         "-----BEGIN B-----")
                .value(),
            "-----BEGIN A-----\nYQ==\n-----END A-----\n-----BEGIN B-----\n");
}

TEST(Pem, NormalizeRejectsUtf16) {
  EXPECT_TRUE(absl::IsInvalidArgument(NormalizePem(std::string("\xFF\xFE-\0-\0", 6)).status()));
}

TEST(Pem, ReaderReturnsObjectsInOrder) {
  const TestKey first = NewKey(), second = NewKey();
  const std::string text = PemOf(first) + PemOf(second);
  PemReader reader(text);
  EXPECT_EQ(EVP_PKEY_eq(NextKey(reader).get(), first.get()), 1);
  EXPECT_EQ(EVP_PKEY_eq(NextKey(reader).get(), second.get()), 1);
  EXPECT_EQ(NextKey(reader), nullptr);
}

TEST(Pem, ReaderRejectsEmptyTruncatedAndEncryptedKeys) {
  const TestKey key = NewKey();
  for (const std::string& text :
       {std::string(), PemOf(key).substr(0, 60), PemOf(key, EVP_aes_128_cbc())}) {
    PemReader reader(text);
    EXPECT_EQ(NextKey(reader), nullptr) << text;
  }
}

}  // namespace
}  // namespace holdfast::base
