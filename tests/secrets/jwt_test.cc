// Tests JSON Web Tokens (Auth T6) against the examples in the RFCs and against PyJWT
// (other_jwt.py).
#include "base/jwt.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <openssl/err.h>
#include <sys/stat.h>

#include <thread>

#include "absl/strings/escaping.h"
#include "absl/strings/str_replace.h"
#include "server/auth/jwt_tokens.h"
#include "tests/outside_programs.h"
#include "tests/secrets/scratch.h"
#include "tests/source_path.h"

namespace holdfast::server {
namespace {

using base::JwtKey;

constexpr const char* kAllMethods[] = {"HS256", "HS384", "HS512", "RS256", "RS384",
                                       "RS512", "PS256", "PS384", "PS512", "ES256",
                                       "ES384", "ES512", "EdDSA"};
constexpr char kOddName[] = "änn \"\\";
constexpr int64_t kSignedAt = 1000;

class Jwt : public testing::Test {
 protected:
  static const test::Scratch& Files() {
    static const test::Scratch files;
    return files;
  }
  static int PyJwt(std::string_view verb) {
    return std::system(fmt::format("'{}' -B '{}' {} '{}'", kPythonPath,
                                   std::string(SourcePath("tests/secrets/other_jwt.py")), verb,
                                   Files().Path(""))
                           .c_str());
  }
  static void SetUpTestSuite() { CHECK(PyJwt("sign") == 0); }

  // Each '@' in `flag` is replaced by the directory of the key files.
  static auto TryOpen(const std::string& flag) {
    return JwtTokens::Open(absl::StrReplaceAll(flag, {{"@", Files().Path("")}}));
  }
  static std::unique_ptr<JwtTokens> Open(const std::string& options) {
    return TryOpen("jwt," + options).value();
  }
  static std::unique_ptr<JwtTokens> Signer(const std::string& method) {
    return Open(fmt::format("pub-key=@{0}.pub,priv-key=@{0}.key,sign-method={0}", method));
  }
  static std::string PyJwtToken(const std::string& name) { return Files().Read(name + ".theirs"); }
  static absl::StatusOr<std::string> WithPayload(const std::string& payload) {
    return JwtKey::Make("HS256", "", base::Secret(Files().Read("HS256.key")))->Sign(payload);
  }
  static std::string Unescaped(absl::string_view text) {
    std::string bytes;
    CHECK(absl::WebSafeBase64Unescape(text, &bytes));
    return bytes;
  }
};

TEST_F(Jwt, TheExamplesOfRfc7515AndRfc8037Verify) {
  const base::Secret shared(Unescaped(
      "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow"));
  EXPECT_EQ(JwtKey::Make("HS256", "", shared)
                .value()
                .Verify("eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOj"
                        "EzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ."
                        "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"),
            "{\"iss\":\"joe\",\r\n \"exp\":1300819380,\r\n \"http://example.com/is_root\":true}");
  const std::string pem =
      fmt::format("-----BEGIN {0}-----\nMCowBQYDK2VwAyEA{1}\n-----END {0}-----", "PUBLIC KEY",
                  absl::Base64Escape(Unescaped("11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo")));
  EXPECT_EQ(JwtKey::Make("EdDSA", pem, {})
                .value()
                .Verify("eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.hgyY0il_MGCjP0Jzl"
                        "nLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg"),
            "Example of Ed25519 signing");
}

TEST_F(Jwt, EveryMethodWorksBothWaysWithPyJwt) {
  for (const std::string method : kAllMethods) {
    const auto tokens = Signer(method);
    EXPECT_THAT(tokens->Verify(PyJwtToken(method), kSignedAt),
                testing::Optional(testing::FieldsAre(kOddName, 7, 1300, std::nullopt)))
        << method;
    Files().Write(method + ".ours", tokens->Sign(kOddName, 7, kSignedAt).value());
  }
  EXPECT_EQ(PyJwt("verify"), 0);
}

TEST_F(Jwt, TheAlgorithmComesFromTheFlagAndNeverFromTheToken) {
  for (const std::string method : kAllMethods) {
    const auto tokens = Signer(method);
    for (const std::string other : kAllMethods) {  // The RS and PS methods share one key.
      EXPECT_EQ(tokens->Verify(PyJwtToken(other), kSignedAt).has_value(), other == method)
          << method << other;
    }
    for (const char* other : {"none", "crit", "misnamed"}) {
      EXPECT_FALSE(tokens->Verify(PyJwtToken(other), kSignedAt)) << method << other;
    }
  }
  const auto by_the_public_key = Open("sign-method=HS256,priv-key=@RS256.pub");
  EXPECT_FALSE(Signer("RS256")->Verify(by_the_public_key->Sign("root", 7, 0).value(), 0));
}

TEST_F(Jwt, AnAlteredTokenIsNeitherAcceptedNorCached) {
  for (const std::string method : {"HS256", "RS256", "PS256", "ES256", "EdDSA"}) {
    SCOPED_TRACE(method);
    const auto tokens = Signer(method);
    const std::string token = PyJwtToken(method);
    ASSERT_TRUE(tokens->Verify(token, kSignedAt));
    for (size_t at = 0; at < token.size(); ++at) {
      EXPECT_FALSE(tokens->Verify(token.substr(0, at), kSignedAt)) << at;
      for (int bit = 0; bit < 8; ++bit) {
        std::string flipped = token;
        flipped[at] ^= 1 << bit;
        EXPECT_FALSE(tokens->Verify(flipped, kSignedAt)) << at;
      }
    }
    for (const char* tail : {"=", "==", " ", ".", "A", "AAAA"}) {
      EXPECT_FALSE(tokens->Verify(token + tail, kSignedAt)) << tail;
    }
    const std::string zeroes = token.substr(0, token.rfind('.') + 1) + std::string(86, 'A');
    EXPECT_FALSE(tokens->Verify(zeroes, kSignedAt));
    EXPECT_EQ(tokens->cache_size(), 1u);
    EXPECT_EQ(ERR_peek_error(), 0u);
  }
}

TEST_F(Jwt, ACachedTokenIsStillCheckedForItsValidityPeriod) {
  const auto tokens = Open(" sign-method = hs256 , priv-key=@HS256.key, ttl=1m,");
  const std::string token = tokens->Sign("ann", 1, 100).value();
  EXPECT_TRUE(tokens->Verify(token, 159));
  EXPECT_FALSE(tokens->Verify(token, 160));
  const std::string later = *WithPayload(R"({"username":"a","revision":1e6,"nbf":50,"exp":99.5})");
  EXPECT_FALSE(tokens->Verify(later, 49));
  EXPECT_THAT(tokens->Verify(later, 50),
              testing::Optional(testing::FieldsAre("a", 1'000'000, 99, std::nullopt)));
}

TEST_F(Jwt, InvalidClaimsAreRejectedDespiteAValidSignature) {
  const auto tokens = Signer("HS256");
  // If a claim appears twice, the last one applies.
  const auto with = [](const std::string& more) {
    return WithPayload(R"({"username":"a","revision":1,"exp":9,)" + more + "}").value();
  };
  const auto nested = [](int depth) {
    return R"("x\"":)" + std::string(depth, '[') + std::string(depth, ']');
  };
  EXPECT_TRUE(tokens->Verify(with(nested(base::kJwtDepthMax - 1)), 0));
  EXPECT_TRUE(tokens->Verify(with(R"("x":"[[[[[[[[[[[[[[[[[[[[","exp":1e300)"), 0));
  EXPECT_FALSE(tokens->Verify(with(nested(base::kJwtDepthMax)), 0));
  EXPECT_FALSE(tokens->Verify(with(fmt::format(R"("username":"{:a<1025}")", "")), 0));
  for (const char* claim : {R"("username":"")", R"("username":1)", R"("revision":-1)",
                            R"("revision":"1")", R"("exp":null)", R"("exp":1e999)", R"("nbf":"x")",
                            R"("holdfast_incarnation":1)", R"("holdfast_incarnation":"x")"}) {
    EXPECT_FALSE(tokens->Verify(with(claim), 0)) << claim;
  }
  for (const char* payload : {"", "[]", "7", "{", R"({"revision":1,"exp":9})",
                              R"({"username":"a","exp":9})", R"({"username":"a","revision":1})"}) {
    EXPECT_FALSE(tokens->Verify(WithPayload(payload).value(), 0)) << payload;
  }
  EXPECT_FALSE(WithPayload(std::string(JwtKey::kTokenBytesMax, ' ')).ok());
  EXPECT_TRUE(absl::IsInvalidArgument(tokens->Sign("\xff", 1, 0).status()));
}

TEST_F(Jwt, KeysAreAcceptedInAllCommonFormats) {
  Files().Write("windows", "\xEF\xBB\xBF " +
                               absl::StrReplaceAll(Files().Read("RS256.key"), {{"\n", " \r\n"}}));
  for (const std::string key : {"pub-key=@pkcs1.pub", "priv-key=@pkcs1.key", "priv-key=@windows"}) {
    EXPECT_TRUE(Open("sign-method=RS256," + key)->Verify(PyJwtToken("RS256"), kSignedAt)) << key;
  }
  const test::Credentials pair = test::Authority(Files().Path("ca")).Server();
  const auto verifier = Open("sign-method=ES256,pub-key=" + pair.cert_file);
  const auto signer = Open("sign-method=ES256,priv-key=" + pair.key_file);
  EXPECT_TRUE(verifier->Verify(signer->Sign("ann", 1, 0).value(), 0));
  EXPECT_FALSE(verifier->Verify(PyJwtToken("ES256"), 0));
  EXPECT_TRUE(signer->can_sign());
  EXPECT_FALSE(verifier->can_sign());
  EXPECT_TRUE(absl::IsFailedPrecondition(verifier->Sign("ann", 1, 0).status()));
}

TEST_F(Jwt, AFlagErrorNamesItsCauseAndRevealsNoSecret) {
  for (const char* flag : {"", " ", "simple"}) EXPECT_EQ(TryOpen(flag).value(), nullptr);
  Files().Write("blank", "\n");
  Files().Write("utf16", std::string("\xFF\xFE-\0-\0", 6));
  Files().Write("large", std::string(JwtTokens::kKeyFileBytesMax + 1, 'x'));
  mkfifo(Files().Path("pipe").c_str(), 0600);
  const std::pair<const char*, const char*> mistakes[] = {
      {"hunter2", "write simple, or jwt"},
      {",", "write simple, or jwt"},
      {"jwt", "sign-method=RS256"},
      {"jwt,hunter2", "option 1 is not NAME=VALUE"},
      {"jwt,ttl=1s,ttl=2s", "ttl is given twice"},
      {"jwt,sign-method=none", "'none' is not a signing method"},
      {"jwt,sign-method=RS256,ttl=300", "write 30s"},
      {"jwt,sign-method=RS256,ttl=inf", "write 30s"},
      {"jwt,sign-method=RS256,ttl=-1s", "write 30s"},
      {"jwt,sign-method=RS256", "needs a private key"},
      {"jwt,sign-method=HS256,pub-key=@RS256.pub", "needs the shared secret"},
      {"jwt,sign-method=HS256,priv-key=@blank", "needs the shared secret"},
      {"jwt,sign-method=HS256,priv-key=@hunter2", "priv-key names: No such file"},
      {"jwt,sign-method=HS256,priv-key=@", "Is a directory"},
      {"jwt,sign-method=HS256,priv-key=@pipe", "is empty"},
      {"jwt,sign-method=HS256,priv-key=@large", "too large"},
      {"jwt,sign-method=RS256,priv-key=@utf16", "UTF-16"},
      {"jwt,sign-method=RS256,pub-key=@blank", "no public key in PEM"},
      {"jwt,sign-method=RS256,priv-key=@RS256.pub", "no private key in PEM"},
      {"jwt,sign-method=RS256,priv-key=@ES256.key", "needs an RSA key"},
      {"jwt,sign-method=ES384,pub-key=@ES256.pub", "needs an EC P-384 key"},
      {"jwt,sign-method=ES256,priv-key=@locked.key", "encrypted"},
      {"jwt,sign-method=RS256,pub-key=@rsa512.pub", "too short"},
      {"jwt,sign-method=PS512,priv-key=@rsa1024.key", "too short for PS512"},
      {"jwt,sign-method=RS256,priv-key=@RS256.key,pub-key=@rsa1024.pub", "does not match"}};
  for (const auto& [flag, cause] : mistakes) {
    EXPECT_THAT(
        TryOpen(flag).status().ToString(),
        testing::AllOf(testing::StartsWith("INVALID_ARGUMENT: --auth-token: "),
                       testing::HasSubstr(cause), testing::Not(testing::HasSubstr("hunter2"))))
        << flag;
  }
}

// Makes enough signatures that some of ECDSA's numbers begin with a zero byte.
TEST_F(Jwt, ThreadsShareOneKey) {
  const auto tokens = Signer("ES256");
  std::vector<std::jthread> threads(4);
  for (std::jthread& thread : threads) {
    thread = std::jthread([&tokens] {
      for (int i = 0; i < 300; ++i) EXPECT_TRUE(tokens->Verify(tokens->Sign("a", i, 0).value(), 0));
    });
  }
}

TEST(FingerprintCache, EvictsTheLeastRecentlyUsedEntry) {
  FingerprintCache<int> recent(2);
  recent.FindOrAdd({1}) = 10;
  recent.FindOrAdd({2}) = 20;
  EXPECT_EQ(recent.FindOrAdd({1}), 10);
  EXPECT_EQ(recent.FindOrAdd({3}), 0);
  EXPECT_EQ(recent.Find({2}), nullptr);
  EXPECT_THAT(recent.Find({1}), testing::Pointee(10));
  EXPECT_EQ(recent.size(), 2u);
}

}  // namespace
}  // namespace holdfast::server
