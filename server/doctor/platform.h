// The commands with which an operator reaches a member, for the advice of `doctor`. None of them
// loses data. An empty one means that the platform has no single safe command for that.
#pragma once

#include <string_view>

namespace holdfast::server {

struct Platform {
  std::string_view show_state, show_log, show_disk, restart, set_clock, renew_member;
  // These end a sentence of advice.
  std::string_view how_to_restart, how_to_renew;
};

inline constexpr Platform kSystemd = {.show_state = "systemctl status holdfastd",
                                      .show_log = "journalctl -u holdfastd -n 50",
                                      .show_disk = "df -h /var/lib/holdfast",
                                      .restart = "sudo systemctl restart holdfastd",
                                      .set_clock = "sudo timedatectl set-ntp true",
                                      .renew_member = "holdfastctl certs member DIR",
                                      .how_to_restart = "restart one member at a time",
                                      .how_to_renew = "renew it, and copy the files to the member"};

inline constexpr Platform kKubernetes = {
    .show_state = "kubectl describe pod POD",
    .show_log = "kubectl logs POD --tail 50",
    .show_disk = "kubectl exec POD -- df -h /var/lib/holdfast",
    .restart = "",
    .set_clock = "",
    .renew_member = "",
    .how_to_restart = "evict one pod at a time (docs/run/helm.md#restart-the-members)",
    .how_to_renew =
        "renew its Secret, with the chart by `helm upgrade` (docs/run/helm.md#renew-certificates)"};

}  // namespace holdfast::server
