#include "server/auth/call_audit.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "server/auth/audit_log.h"
#include "server/auth/identities.h"
#include "server/request/write_metadata.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/net/socket.h"

namespace holdfast::server {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;

// The request fields that may appear in the audit log. A new field stays secret until it is listed
// here (Audit A2). Each pair holds the name in the request and the name in the log. An empty second
// name marks a nested message whose fields are searched in turn.
using LoggedField = std::pair<std::string_view, std::string_view>;
constexpr LoggedField kLoggedFields[] = {
    {"name", "name"},
    {"user", "name"},
    {"role", "role"},
    {"all", "all"},
    {"key", "key"},
    {"range_end", "range_end"},
    {"prefix", "prefix"},
    {"perm", ""},
    {"limit", ""},
    {"options", ""},
    {"permtype", "permission"},
    {"max_age_ms", "max_age_ms"},
    {"no_password", "no_password"},
    {"id", "id"},
    {"targetid", "id"},
    {"memberid", "id"},
    {"peerurls", "peer_urls"},
    {"peer_urls", "peer_urls"},
    {"islearner", "learner"},
    {"revision", "revision"},
    {"action", "action"},
    {"alarm", "alarm"},
    {"version", "version"},
    {"ids", "ids"},
    {"take_back", "take_back"},
};

// Formats a field's value. `hex` is set for ids, which command-line tools show in hexadecimal.
std::string FormatFieldValue(const Message& message, const FieldDescriptor* field, bool hex) {
  const google::protobuf::Reflection& reflection = *message.GetReflection();
  const auto number = [hex](auto value) {
    if (value == 0) return std::string();
    return hex ? fmt::format("{:x}", value) : std::to_string(value);
  };
  if (field->is_repeated()) {
    if (field->cpp_type() != FieldDescriptor::CPPTYPE_STRING) return "";
    std::string list;
    for (int i = 0; i < reflection.FieldSize(message, field); ++i) {
      list += (i == 0 ? "" : ",") + reflection.GetRepeatedString(message, field, i);
    }
    return list;
  }
  switch (field->cpp_type()) {
    case FieldDescriptor::CPPTYPE_STRING:
      return reflection.GetString(message, field);
    case FieldDescriptor::CPPTYPE_INT64:
      return number(reflection.GetInt64(message, field));
    case FieldDescriptor::CPPTYPE_UINT64:
      return number(reflection.GetUInt64(message, field));
    case FieldDescriptor::CPPTYPE_BOOL:
      return reflection.GetBool(message, field) ? "true" : "";
    case FieldDescriptor::CPPTYPE_ENUM: {
      // Avoids GetEnum, which would keep a descriptor for each unknown number forever.
      const auto* known =
          field->enum_type()->FindValueByNumber(reflection.GetEnumValue(message, field));
      return known != nullptr ? std::string(known->name()) : "";
    }
    default:
      return "";
  }
}

void AddLoggedFields(const Message& message, AuditFields* fields) {
  const google::protobuf::Descriptor& type = *message.GetDescriptor();
  for (int i = 0; i < type.field_count(); ++i) {
    const FieldDescriptor* const field = type.field(i);
    const auto* logged =
        std::ranges::find(kLoggedFields, field->lowercase_name(), &LoggedField::first);
    if (logged == std::end(kLoggedFields)) continue;
    std::string_view name = logged->second;
    if (name == "name" && type.name().starts_with("AuthRole")) name = "role";
    if (!name.empty()) {
      fields->emplace_back(name, FormatFieldValue(message, field, name == "id"));
    } else if (field->message_type() != nullptr && !field->is_repeated()) {
      AddLoggedFields(message.GetReflection()->GetMessage(message, field), fields);
    }
  }
}

bool IsDenial(const absl::Status& status) {
  if (!absl::IsInvalidArgument(status)) {
    return absl::IsPermissionDenied(status) || absl::IsUnauthenticated(status);
  }
  return status == ErrUserEmpty() || status == ErrAuthFailed() || status == ErrAuthOldRevision();
}

// Returns the value of a line's `outcome` field. An unknown outcome is never reported as a failure.
const char* OutcomeName(const absl::Status& status, bool may_have_effect) {
  if (status.ok()) return "ok";
  if (IsDenial(status)) return "denied";
  const bool certain = absl::IsInvalidArgument(status) || absl::IsFailedPrecondition(status) ||
                       absl::IsNotFound(status) || absl::IsOutOfRange(status);
  return certain || !may_have_effect ? "refused" : "unknown";
}

void LogCallWithReason(const AuditFields& fields) {
  std::string line;
  for (const auto& [name, value] : fields) {
    if (!value.empty())
      line += fmt::format(" {}=\"{}\"", name, base::EscapeForMessage(value, kWhyBytesMax));
  }
  LOG_INFO("an administrator gave a reason:{}", line);
}

class CallAudit final : public AuditHook {
 public:
  CallAudit(const AuthHost& host, const RpcPermission& method, const CallContext& context,
            const Caller& caller, const Message* request, bool admitted);

  void AddField(std::string_view field, std::string_view value) override {
    fields_.emplace_back(field, value);
  }
  void OnRejected(const Message& request, const absl::Status& why) override {
    if (IsDenial(why)) Write(&request, why);
  }
  void OnEnd(const absl::Status& status) override {
    if (is_admin_call_ || is_login_ || IsDenial(status)) Write(deferred_request_, status);
  }

 private:
  void AddRequestFields(const Message& request, AuditFields* fields) const;
  void Write(const Message* request, const absl::Status& status) const;

  const AuthHost& host_;
  const std::string_view path_;
  Caller caller_;
  const bool is_login_;
  const bool is_admin_call_;
  const std::string reason_;
  // The request, if its fields are not extracted yet. Most calls get no line, so this is deferred.
  const Message* deferred_request_ = nullptr;
  AuditFields fields_;
};

// Looks up the caller's name immediately, because the call may delete that user.
CallAudit::CallAudit(const AuthHost& host, const RpcPermission& method, const CallContext& context,
                     const Caller& caller, const Message* request, bool admitted)
    : host_(host),
      path_(method.path),
      caller_(caller),
      is_login_(path_.ends_with("/Authenticate")),
      is_admin_call_(admitted && method.IsAdminCall(request)),
      reason_(admitted ? ReasonOfCall(method, context, request) : "") {
  const std::shared_ptr<const AuthTables> tables = host.machine->auth();
  const UserRecord* const user = tables->FindUser(caller.user_id);
  fields_ = {{"address", context.peer()},
             {"user", user != nullptr ? user->name() : ""},
             {"certificate", std::string(context.certificate_name())}};
  if (is_login_) return;  // The user name of a login may be a password typed into the wrong field.
  fields_.emplace_back("token", Tokens::SerialOf(TokenOf(context)));
  const bool denied = caller.kind == Caller::Kind::kDeniedUser;
  if (denied) caller_.kind = Caller::Kind::kUser;
  deferred_request_ = request;
  // Extracts the fields immediately, because the service may move them out of the request.
  if (request != nullptr && (is_admin_call_ || denied))
    AddRequestFields(*std::exchange(deferred_request_, nullptr), &fields_);
}

// Adds the request's fields. For a transaction, it adds only the first key range that the caller
// may not access.
void CallAudit::AddRequestFields(const Message& request, AuditFields* fields) const {
  const auto* const txn = dynamic_cast<const etcdserverpb::TxnRequest*>(&request);
  if (txn == nullptr) return AddLoggedFields(request, fields);
  const CallerPermissions permissions = host_.admission->RightsOf(caller_, *host_.machine);
  VisitAccesses(*txn, [&](const KeyAccess& access) {
    if (permissions.CheckKeys(access.mode, access.keys).ok()) return true;
    fields->emplace_back("key", access.keys.begin);
    fields->emplace_back("range_end", access.keys.end);
    return false;
  });
}

void CallAudit::Write(const Message* request, const absl::Status& status) const {
  using Priority = AuditLog::Priority;
  AuditFields fields = {{"call", std::string(path_.substr(path_.rfind('.') + 1))},
                        {"outcome", OutcomeName(status, is_admin_call_)}};
  fields.insert(fields.end(), fields_.begin(), fields_.end());
  if (request != nullptr) AddRequestFields(*request, &fields);
  fields.emplace_back("why", reason_);
  fields.emplace_back("error", base::Message(status));
  if (!reason_.empty()) LogCallWithReason(fields);
  if (host_.audit == nullptr) return;
  Priority priority =
      caller_.user_id != 0 ? Priority::kUserDenial : Priority::kUnauthenticatedDenial;
  if (status.ok() || is_admin_call_)
    priority = is_login_ ? Priority::kLogin : Priority::kAdministration;
  host_.audit->Add(priority, is_login_ ? "login" : "call", fields);
}

}  // namespace

std::string ReasonOfCall(const RpcPermission& method, const CallContext& context,
                         const Message* request) {
  return method.IsAdminCall(request) ? WhyOf(context).value_or("") : "";
}

std::shared_ptr<AuditHook> AuditCall(const AuthHost& host, const RpcPermission& method,
                                     const CallContext& context, const Caller& caller,
                                     const Message* request, bool admitted) {
  return std::make_shared<CallAudit>(host, method, context, caller, request, admitted);
}

void AuditHandshakes(const char* port, TlsContext* tls, AuditLog* audit) {
  if (tls == nullptr) return;
  tls->OnRejected([port, audit](const TlsContext::Rejected& rejected) {
    audit->Add(AuditLog::Priority::kUnauthenticatedDenial, "handshake",
               {{"port", port},
                {"outcome", "denied"},
                {"address", RemoteAddress::Of(rejected.fd).ToString()},
                {"certificate", rejected.subject},
                {"issuer", rejected.issuer},
                {"error", rejected.why}});
  });
}

}  // namespace holdfast::server
