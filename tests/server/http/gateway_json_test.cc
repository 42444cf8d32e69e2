// Tests which input the JSON gateway rejects instead of guessing its meaning, and which it accepts
// because etcd does.
#include "wire/etcd/gateway_json.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "etcd/rpc.pb.h"
#include "wire/etcd/gateway_codec.h"
#include "wire/grpc/field_count.h"

namespace holdfast::server {
namespace {

using ::testing::HasSubstr;

template <typename Message>
absl::StatusOr<Message> Read(std::string_view json) {
  const auto bytes = JsonToGrpc(Message::descriptor(), json);
  if (!bytes.ok()) return bytes.status();
  grpc::Slice slice;
  Message message;
  if (!bytes->DumpToSingleSlice(&slice).ok() ||
      !message.ParseFromArray(slice.begin(), static_cast<int>(slice.size()))) {
    return absl::InternalError("not a message");
  }
  return message;
}

template <typename Message>
void ExpectRefused(std::string_view json, const std::string& why) {
  const auto message = Read<Message>(json);
  EXPECT_EQ(message.status().code(), absl::StatusCode::kInvalidArgument) << json;
  EXPECT_THAT(std::string(message.status().message()), HasSubstr(why)) << json;
}

TEST(GatewayJson, AnUnknownEnumValueIsRejectedAtAnyDepth) {
  const std::string unknown = R"({"compare":[{"target":"MODIFY","key":"Zm9v","mod_revision":1}]})";
  const std::string why = R"(target: unknown value "MODIFY" for enum)";
  ExpectRefused<etcdserverpb::TxnRequest>(unknown, why);
  ExpectRefused<etcdserverpb::TxnRequest>(R"({"success":[{"request_txn":)" + unknown + "}]}", why);
  ExpectRefused<etcdserverpb::TxnRequest>(R"({"success":[{"requestTxn":)" + unknown + "}]}", why);
  ExpectRefused<etcdserverpb::TxnRequest>(R"({"compare":[{"result":7}]})", "unknown value 7");
  ExpectRefused<etcdserverpb::RangeRequest>(R"({"sort_order":"descend"})", "unknown value");
  ExpectRefused<etcdserverpb::WatchRequest>(R"({"create_request":{"filters":["NOPUT","NOTHING"]}})",
                                            "NOTHING");

  const auto known =
      Read<etcdserverpb::TxnRequest>(R"({"compare":[{"target":"MOD","result":1}, {"target":3}]})");
  ASSERT_TRUE(known.ok()) << known.status();
  EXPECT_EQ(known->compare(0).target(), etcdserverpb::Compare::MOD);
  EXPECT_EQ(known->compare(0).result(), etcdserverpb::Compare::GREATER);
  EXPECT_EQ(known->compare(1).target(), etcdserverpb::Compare::VALUE);
}

TEST(GatewayJson, Base64IsReadAsEtcdReadsIt) {
  using Put = etcdserverpb::PutRequest;
  const auto put = Read<Put>("{\"key\":\"Zm\\r\\n9v\",\"value\":\"YmE=\\n\"}");
  ASSERT_TRUE(put.ok()) << put.status();
  EXPECT_EQ(put->key(), "foo");
  EXPECT_EQ(put->value(), "ba");
  EXPECT_EQ(Read<Put>(R"({"key":"","value":null})")->value(), "");
  for (const char* text :
       {"config", "a b=", "Zg", "Zg=", "Z===", "====", "Zg==Zg==", "Zm9-", "é"}) {
    ExpectRefused<Put>(R"({"key":")" + std::string(text) + "\"}", "key: illegal base64 data");
  }
}

TEST(GatewayJson, NoNumberLosesDigits) {
  using Range = etcdserverpb::RangeRequest;
  ExpectRefused<Range>(R"({"revision":8169544756698925272.0})", "revision: ");
  ExpectRefused<Range>(R"({"limit":1.5})", "limit: 1.5 is not a whole number");
  EXPECT_EQ(Read<Range>(R"({"revision":8169544756698925272})")->revision(), 8169544756698925272);
  EXPECT_EQ(Read<Range>(R"({"revision":"8169544756698925272"})")->revision(), 8169544756698925272);
  EXPECT_EQ(Read<Range>(R"({"revision":5.0})")->revision(), 5);
}

TEST(GatewayJson, MalformedJsonIsRejectedQuickly) {
  using Range = etcdserverpb::RangeRequest;
  const std::string deep(1'000'000, '[');
  ExpectRefused<Range>(R"({"unknown":)" + deep, "nested deeper than 100");
  ExpectRefused<Range>("{'limit':1}", "not a JSON object");
  ExpectRefused<Range>("[]", "not a JSON object");
  EXPECT_TRUE(Read<Range>(R"({"unknown":{"a":[1]},"limit":"2"})").ok());
  EXPECT_TRUE(Read<Range>(" \n").ok());
}

TEST(GatewayJson, ValuesAreCountedBeforeTheyAreParsedButNotInsideStrings) {
  std::string values;
  for (size_t i = 0; i < kRequestFieldsMax; ++i) values += "{},";
  ExpectRefused<etcdserverpb::TxnRequest>(R"({"compare":[)" + values + "{}]}",
                                          "too many operations");
  EXPECT_TRUE(Read<etcdserverpb::TxnRequest>(R"({"unknown":"\")" + values + R"("})").ok());
}

TEST(GatewayJson, TheDensestValidTransactionsAreNotLimitedByTheirValues) {
  for (const std::string op : {R"({"requestTxn":{}})", R"({"requestTxn":{"success":[]}})",
                               R"({"requestTxn":{"compare":[{"key":"YQ=="},{"key":"YQ=="}]}})"}) {
    std::string txn = R"({"success":[)" + op;
    for (int i = 0; i < 1000; ++i) txn += "," + op;
    txn += "]}";
    EXPECT_TRUE(JsonToGrpc(etcdserverpb::TxnRequest::descriptor(), txn, 10).ok()) << op;
  }
}

TEST(GatewayJson, ATransactionOfManyMegabytesIsLimitedByItsValues) {
  std::string txn = R"({"success":[)";
  for (int i = 0; i < 400'000; ++i) txn += R"({"requestTxn":{}},)";
  ExpectRefused<etcdserverpb::TxnRequest>(txn + "{}]}", "too many operations");
}

absl::StatusOr<size_t> FieldsOf(const etcdserverpb::TxnRequest& txn, size_t limit) {
  return CountRequestFields(*etcdserverpb::TxnRequest::descriptor(), txn.SerializeAsString(),
                            limit);
}

TEST(RequestFields, TheOperationsOfANestedTransactionAreCountedButNotLimited) {
  etcdserverpb::TxnRequest inner, outer;
  for (int i = 0; i < 64; ++i) {
    inner.add_compare()->set_key("k");
    inner.add_success()->mutable_request_txn();
    inner.add_failure()->mutable_request_range()->set_key("k");
  }
  for (int i = 0; i < 64; ++i) *outer.add_success()->mutable_request_txn() = inner;
  EXPECT_EQ(FieldsOf(outer, 10).value_or(0), size_t{64 * (2 + 64 * (2 + 2 + 3))});
  EXPECT_FALSE(
      CountFields(*etcdserverpb::TxnRequest::descriptor(), outer.SerializeAsString(), 10).ok());
}

TEST(RequestFields, EmptyComparesAndOperationsAreLimitedAtAnyDepth) {
  etcdserverpb::TxnRequest compares, operations, outer;
  for (int i = 0; i < 100; ++i) {
    compares.add_compare();
    operations.add_success();
    // These non-empty compares do not raise the limit for the empty ones.
    outer.add_compare()->set_key("k");
  }
  *outer.add_success()->mutable_request_txn() = compares;
  EXPECT_FALSE(FieldsOf(compares, 50).ok());
  EXPECT_FALSE(FieldsOf(operations, 50).ok());
  EXPECT_FALSE(FieldsOf(outer, 50).ok());
}

}  // namespace
}  // namespace holdfast::server
