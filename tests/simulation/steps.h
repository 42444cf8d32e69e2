// The steps that the plan of a simulation run is made of (plan.h), and the functions that prepare,
// end and check a run. Each step runs on its own simulated thread, and takes all random choices
// from `dice`. The names of the steps appear in the output of a run. Ids such as G13 refer to
// docs/reference/guarantees.md.
//
// A mirror is a client's local copy of a prefix, and its guards reject an update that deletes or
// adds too much. The agent is a local proxy that serves its mirrors through the etcd API. A rollout
// gives a change of a staged prefix to a few mirrors before it is committed. A staged prefix is
// one that requires rollouts. A service is a simulated program that has a mirror.
#pragma once

#include "tests/simulation/dice.h"
#include "tests/simulation/step_kinds.h"

namespace holdfast::simulation {

// faults.cc: faults of members, their machines and the network.
void KillMember(World& world, Dice dice);
void RestartMember(World& world, Dice dice);
void PauseMember(World& world, Dice dice);
void CutMemberPower(World& world, Dice dice);
void CutAllPower(World& world, Dice dice);
void IsolateMember(World& world, Dice dice);
void CutOneLink(World& world, Dice dice);
void CutOffClients(World& world, Dice dice);
void LoseQuorumForLong(World& world, Dice dice);
void DropConnections(World& world, Dice dice);
void StallDisk(World& world, Dice dice);
void FillDisk(World& world, Dice dice);
void SetClockWrong(World& world, Dice dice);
// Stops the member whose clock is wrong and corrects it. The clock of another then goes wrong.
void MoveWrongClock(World& world, Dice dice);

// recovery.cc: membership changes and the operator's recovery procedures.
void MoveLeader(World& world, Dice dice);
void LoseDisk(World& world, Dice dice);
// All members but one lose their disks in an outage, and start with the flags of a new cluster.
void LoseMostDisks(World& world, Dice dice);
void DamageDisk(World& world, Dice dice);
// Lets some reads or syncs of one member's disk fail for a while.
void FailDisk(World& world, Dice dice);
void SaveSnapshotDuringRebuild(World& world, Dice dice);
void ReplaceMachine(World& world, Dice dice);
void AddAndRemoveMember(World& world, Dice dice);
void ForceNewCluster(World& world, Dice dice);
void ForceStandby(World& world, Dice dice);
// Forces a member that has missed writes and the addition of a standby.
void ForceLaggard(World& world, Dice dice);
// Forces one member, and then goes back to the older data by forcing another.
void ForceAnotherSurvivor(World& world, Dice dice);
void RestoreBackup(World& world, Dice dice);
// Loses all members, and restores a backup on the spare machine.
void RestoreElsewhere(World& world, Dice dice);
// Forces a member, and then restores an earlier backup on its machine.
void RestoreAfterForce(World& world, Dice dice);
// Restores all members, and lets one of them run alone for a while.
void RestoreOneMemberFirst(World& world, Dice dice);
void RestoreTwice(World& world, Dice dice);
// Reverts the members' disks to earlier snapshots, sometimes except for one member.
void RevertDisks(World& world, Dice dice);
// Reverts the disk of one member, while the others keep running.
void RevertOneDisk(World& world, Dice dice);
// Reverts all disks to before one or two forces, and then forces once more.
void RevertDisksAfterForce(World& world, Dice dice);

// data_clients.cc: clients that write and read ordinary keys.
void StartLibraryClient(World& world, Dice dice);
void StartEtcdClient(World& world, Dice dice);
void WriteBurst(World& world, Dice dice);

// write_sessions.cc: a client that repeats and clones the requests of a write session, in which the
// cluster must apply each request only once.
void StartSessionClient(World& world, Dice dice);

// busy_mirror.cc: a mirror of constantly changing keys, with a slow validator.
void StartBusyMirror(World& world, Dice dice);

// guards.cc: large changes and approvals under one prefix, which test a mirror's guards.
void EditTable(World& world, Dice dice);

// watchers.cc: a plain etcd client that watches a member or the agent.
void StartWatcher(World& world, Dice dice);

// bulk.cc: more writes than the readers of a prefix can receive.
void OverwhelmReaders(World& world, Dice dice);

// lifetimes.cc: clients that write keys with a lease or an expiry.
void StartLeaseHolder(World& world, Dice dice);
void StartExpiringWriter(World& world, Dice dice);
// A service that mirrors the keys of those two, with the default policy.
void StartLifetimeMirror(World& world, Dice dice);

// space.cc: compaction and disk use.
void CompactHistory(World& world, Dice dice);
void RewriteLargeValue(World& world, Dice dice);

// short_disk.cc: one member stays short of disk space.
void KeepDiskShort(World& world, Dice dice);

// probes.cc: checks of the members' readiness and of the services' disk caches.
void StartHealthProbe(World& world, Dice dice);
void InspectCaches(World& world, Dice dice);

// guest.cc: clients of the user `guest`, whose access the operator grants and revokes.
void StartGuest(World& world, Dice dice);
void StartGuestMirror(World& world, Dice dice);

// root_recovery.cc: operators vote on the members' machines to reset root's password.
void RecoverRootPassword(World& world, Dice dice);

// access.cc: the operator revokes permissions, tokens and credentials. ChangeAccessBehindMember
// revokes and grants the guest's role, and each time writes through a member that lags behind.
void ChangeAccessBehindMember(World& world, Dice dice);
void RevokeGuestInOutage(World& world, Dice dice);
// Invalidates the auth tokens of the guest, or of all users.
void EndTokens(World& world, Dice dice);
void RevokeGuest(World& world, Dice dice);
// Writes or deletes one of the credentials that gateways mirror.
void ChangeCredential(World& world, Dice dice);

// agents.cc: the agent and its service manager.
void StartAgent(World& world, Dice dice);
void RestartAgent(World& world, Dice dice);
// Does what holdfast-agent's main() does with these settings, without signals and reloads.
int RunAgent(const std::string& settings, const bool& asked_to_stop);

// site_agents.cc: two site agents, and the machines that start from them.
void SetUpSiteAgents(World& world, Dice dice);
// This is no fault of the cluster, so all deadlines apply meanwhile.
void DisturbSiteAgents(World& world, Dice dice, const StepOptions& options);
// Starts a service on a machine with an empty disk, and checks its configuration and its logins.
void StartNewMachine(World& world, Dice dice);

// followers.cc: clients of an agent that apply the events of one watch.
void StartFollower(World& world, Dice dice, const StepOptions& options);
void ChangeFollowedKeys(World& world, Dice dice);
void OverrideAtAgent(World& world, Dice dice);

// worker.cc: a client that keeps login sessions in the agent's Workers KV API.
void StartWorker(World& world, Dice dice);

// services.cc: services with a mirror, and what happens to them.
// An application is a service that uses the configuration, so that a bad value harms it.
void StartApplication(World& world, Dice dice);
// Starts a service that mirrors the configuration without using it.
void StartIdleService(World& world, Dice dice);
// Like StartIdleService, but each process lasts only a few seconds and is then restarted.
void StartFailingJob(World& world, Dice dice);
// Starts a service that mirrors credentials with a fail-closed policy, under which reads fail once
// the data is too old.
void StartGateway(World& world, Dice dice);
void RestartService(World& world, Dice dice);
void KillService(World& world, Dice dice);
// Cuts the power of the service's machine, which loses its unsynced writes.
void RebootService(World& world, Dice dice);
void ExitWithoutClose(World& world, Dice dice);
void ResetServiceConnections(World& world, Dice dice);
// Replaces one value on a service's machine for a while, with `holdfastctl cache override`.
void OverrideValue(World& world, Dice dice);

// shared_cache.cc: the workers of one machine share the disk cache of a fail-closed prefix of
// tokens. They are disturbed one by one, and other processes start from the cache without a
// network. The `events` are random, or those in which one worker misses a token's whole life and
// the other dies after its creation. A prefix of the `size` "large" has more than 16 KiB.
void ShareCacheAmongWorkers(World& world, Dice dice, const StepOptions& options);

// changes.cc: the operator changes the configuration. ChangeWell writes a harmless value, and
// ChangeBadly a harmful one.
void ChangeWell(World& world, Dice dice);
// Makes several changes as an unattended CI job does, and some of them are harmful.
void DeliverChanges(World& world, Dice dice);
void ChangeBadly(World& world, Dice dice);
// Kills a service just after a change, and makes another change during the minute in which the
// restarted mirror rejects the first one.
void ChangeAfterAccident(World& world, Dice dice);
// Proposes a harmful value and commits it at once with `rollout next`, so that only the automatic
// revert protects the services.
void HurryBadChange(World& world, Dice dice);
void DeleteEverything(World& world, Dice dice);
// Writes a value that the growth guard rejects, and later approves it.
void GrowAndApprove(World& world, Dice dice);
// Proposes such a value in a rollout.
void ProposeGrowth(World& world, Dice dice);
// Makes a harmless change, and then takes the quorum away for a long time.
void ChangeBeforeOutage(World& world, Dice dice);
void ChangeUnstagedKey(World& world, Dice dice);
// Makes a harmless change, and reverts it soon afterwards.
void ChangeMind(World& world, Dice dice);
void HaltRollout(World& world, Dice dice);
// Runs `rollout next` or `rollout push`.
void HurryRollout(World& world, Dice dice);

// commands.cc: runs holdfastctl with the words of `command`, which single quotes can group. It must
// end with the code `exits`, and its output or its errors must contain `prints`.
void RunCommand(World& world, Dice dice, const StepOptions& options);

// outages.cc: outages that reads must survive.
// Reads from each member and from the agent, and logs in to each member.
void StartReadProbe(World& world, Dice dice);
// Takes away the quorum, all members, or the clients' network. Halfway through, the `readers` stay,
// are killed and restart, or lose their power and reboot.
void CauseOutage(World& world, Dice dice, const StepOptions& options);

// logins.cc: a service that checks its users' passwords, API keys and login sessions.
void StartLoginService(World& world, Dice dice);
void DisableAccount(World& world, Dice dice);
void MakeLoginCacheReadOnly(World& world, Dice dice);

// fleet.cc: services with many processes. FleetService in fleet.h explains the options.
void DeployService(World& world, Dice dice, const StepOptions& options);
// Starts the required check `smoke`, which sends a request to the first machine of `service`. With
// `restarts`, it first restarts that machine's processes.
void StartSmokeCheck(World& world, Dice dice, const StepOptions& options);
// Kills, suspends or stops all processes on the first machine of `service`, for `length`.
void DisturbMachine(World& world, Dice dice, const StepOptions& options);

// fleet_changes.cc: the operator changes the fleet's configuration.
void StageFleet(World& world, Dice dice, const StepOptions& options);
// Makes one kind of `change` to `key`, waits for its outcome, and repairs any harm.
void ChangeFleet(World& world, Dice dice, const StepOptions& options);
// Stops a machine of `service` for `length`, while the configuration grows key by key.
void ReturnAfterGrowth(World& world, Dice dice, const StepOptions& options);

// second_cluster.cc: another installation, which must not affect this one.
// Runs a staging cluster at the address of a stopped member.
void ReuseAddress(World& world, Dice dice);
void ShareCacheWithStaging(World& world, Dice dice);
// Stops all members, and restores a backup on the spare machine. The `intent` is a recovery, a
// copy, or a drill, which is a copy that was first started while the members were running.
void RestoreOnOneMachine(World& world, Dice dice, const StepOptions& options);
// Restores a backup with this `flag`, on a fenced machine or in place of the stopped cluster.
void RunDrill(World& world, Dice dice, const StepOptions& options);

// following.cc: replaces the only member that a service was told of, and later gives its address to
// a staging cluster. It is for written scenarios, because no other recovery may run beside it.
void OutliveEndpoint(World& world, Dice dice);

// backups.cc: a backup job that meets a `mishap` halfway, and restores of what it has saved.
void RunBackupJob(World& world, Dice dice, const StepOptions& options);

// prefix_limits.cc: a client writes and rolls back a limited prefix, and recounts it.
void StartTenant(World& world, Dice dice);
void SettleCounts(World& world);

// schemas.cc: clients write a key whose schema keeps changing.
void StartTypedWriters(World& world, Dice dice);

// overload.cc: one writer, reader or disk reaches a limit.
void FloodLimitedPrefix(World& world, Dice dice);
void FloodStore(World& world, Dice dice);
void ImportOverSlowLinks(World& world, Dice dice);
void OverwriteLimitedPrefix(World& world, Dice dice);
void DeleteByMistake(World& world, Dice dice);
void ReplaceDataSet(World& world, Dice dice);
void SqueezeOneDisk(World& world, Dice dice);
void RewriteOnSmallDisk(World& world, Dice dice);
void RestAfterBurst(World& world, Dice dice);
void StrainMemory(World& world, Dice dice);

// These run before the steps.
void SetUpAccounts(World& world);
void SetUpFleet(World& world);
void SetUpConfiguration(World& world);
void SetUpAccess(World& world);

// These run after the steps, in this order. They do the repairs that the manual leaves to an
// operator, and wait until everything has recovered (G13).
void SettleCluster(World& world);
// Runs `holdfastctl store keep` for the store of the cluster's present members.
void KeepCurrentStore(World& world);
void SettleConfiguration(World& world);
void SettleServices(World& world);
void SettleAgent(World& world);
void SettleFollowers(World& world);
void SettleLifetimes(World& world);
void SettleSpace(World& world);
// Checks that all members have the same hash of their data (G2).
void CompareMembers(World& world);

// These run last, and check the records of the whole run.
void CheckReads(const World& world);
void CheckWrites(const World& world);
void CheckWatches(const World& world);
void CheckLifetimes(const World& world);
void CheckRollouts(const World& world);
void CountRollouts(const World& world);
void CheckCommands(const World& world);
void CheckCaches(const World& world);

}  // namespace holdfast::simulation
