// The steps that a plan is made of (plan.h), and what ends a run.
#pragma once

#include "tests/simulation/dice.h"

namespace holdfast::simulation {

struct World;

// faults.cc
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

// recovery.cc
void MoveLeader(World& world, Dice dice);
void LoseDisk(World& world, Dice dice);
void DamageDisk(World& world, Dice dice);
void ReplaceMachine(World& world, Dice dice);
void AddAndRemoveMember(World& world, Dice dice);
void ForceNewCluster(World& world, Dice dice);
void RestoreBackup(World& world, Dice dice);
void RevertDisks(World& world, Dice dice);

// data_clients.cc
void StartLibraryClient(World& world, Dice dice);
void StartEtcdClient(World& world, Dice dice);
void WriteBurst(World& world, Dice dice);

// write_sessions.cc
void StartSessionClient(World& world, Dice dice);

// busy_mirror.cc
void StartBusyMirror(World& world, Dice dice);

// guards.cc
void EditTable(World& world, Dice dice);

// watchers.cc
void StartWatcher(World& world, Dice dice);

// bulk.cc
void OverwhelmReaders(World& world, Dice dice);

// lifetimes.cc
void StartLeaseHolder(World& world, Dice dice);
void StartExpiringWriter(World& world, Dice dice);

// space.cc
void CompactHistory(World& world, Dice dice);
void RewriteLargeValue(World& world, Dice dice);

// probes.cc
void StartHealthProbe(World& world, Dice dice);
void InspectCaches(World& world, Dice dice);

// guest.cc
void StartGuest(World& world, Dice dice);
void StartGuestMirror(World& world, Dice dice);

// root_recovery.cc
void RecoverRootPassword(World& world, Dice dice);

// access.cc
void ChangeAccessBehindMember(World& world, Dice dice);
void RevokeGuestInOutage(World& world, Dice dice);
void EndTokens(World& world, Dice dice);
void RevokeGuest(World& world, Dice dice);
void ChangeCredential(World& world, Dice dice);

// agents.cc
void StartAgent(World& world, Dice dice);
void RestartAgent(World& world, Dice dice);

// worker.cc
void StartWorker(World& world, Dice dice);

// services.cc
void StartApplication(World& world, Dice dice);
void StartIdleService(World& world, Dice dice);
void StartFailingJob(World& world, Dice dice);
void StartGateway(World& world, Dice dice);
void RestartService(World& world, Dice dice);
void KillService(World& world, Dice dice);
void RebootService(World& world, Dice dice);
void ExitWithoutClose(World& world, Dice dice);
void ResetServiceConnections(World& world, Dice dice);
void OverrideValue(World& world, Dice dice);

// changes.cc
void ChangeWell(World& world, Dice dice);
void ChangeBadly(World& world, Dice dice);
void DeleteEverything(World& world, Dice dice);
void GrowAndApprove(World& world, Dice dice);
void ProposeGrowth(World& world, Dice dice);
void ChangeBeforeOutage(World& world, Dice dice);
void ChangeUnstagedKey(World& world, Dice dice);
void ChangeMind(World& world, Dice dice);
void HaltRollout(World& world, Dice dice);
void HurryRollout(World& world, Dice dice);

// Before the steps.
void SetUpConfiguration(World& world);
void SetUpAccess(World& world);

// After the steps, in this order. The operator repairs what the manual says needs an operator, and
// these wait until everything has recovered (G13).
void SettleCluster(World& world);
void SettleConfiguration(World& world);
void SettleServices(World& world);
void SettleAgent(World& world);
void SettleLifetimes(World& world);
void SettleSpace(World& world);
void CompareMembers(World& world);

// The checkers of the whole run.
void CheckReadings(const World& world);
void CheckWritings(const World& world);
void CheckWatches(const World& world);
void CheckLifetimes(const World& world);
void CheckRollouts(const World& world);
void CheckCaches(const World& world);

}  // namespace holdfast::simulation
