package raft_test

// plainOnly names the tests, or the files of tests, that TestHosted leaves out. Each group begins with the reason.
var plainOnly = []string{
	// They run no node, or make a plain one themselves.
	"listener_test.go",
	"memory_network_test.go",
	"memory_stream_test.go",
	"start_test.go",
	"transactions_test.go",
	"wrapper_test.go",
	"TestANodeAtAnotherAddressThanItsPeersKnow",
	"TestApplyErrorsMustBeToldApartByText",
	"TestAsynchronousCommandsAllocateLittle",
	"TestBackupIsReadNoFurtherThanItsEnd",
	"TestCS1InvalidPlacesAreRefused",
	"TestF5CompactedEntriesAreFree",
	"TestFailedWriteBackupLeavesNoBackup",
	"TestGzipIsCheckedToItsEnd",
	"TestLeaderOfANodeThatHasNotStarted",
	"TestMembersMoveToOtherAddresses",
	"TestNegativeRemoveDeadAfterIsRefused",
	"TestNoErrorIsOfBothClasses",
	"TestOtherArchiveFormatsAreNamed",
	"TestPeersThatAreNotTheMembersAreLogged",
	"TestRestoreKeepsItsDirectory",
	"TestRestoreLeavesADanglingLink",
	"TestSlogLogger",
	"TestValueIsNotInJSON",
	"TestWindowBeyondWhatAStreamTakes",
	"TestWriteBackupRefusesBadArguments",
	"TestWriteBackupStreams",

	// A host calls Run, so nobody has a node before that.
	"TestA5CallsBeforeRunWaitForIt",
	"TestA5StopBeforeRun",
	"TestA5TakeSnapshotBeforeThereIsAnything",
	"TestA6StartsAndStopsLeaveNothingBehind",
	"TestStatusOfANodeThatStarts",
	"TestStopBeforeRunReturnsWithItsContext",

	// The host serves and closes the transport, and gives it its own logger.
	"TestDamageDuringARestoreIsRepairedAtTheNextStart",
	"TestErrIsTheReasonAsSoonAsCallsSayStopped",
	"TestLinesKeepTheirOrderAndNoneIsLostAtTheEnd",
	"TestLoggerThatEndsItsGoroutineGetsTheNextLine",
	"TestRequestsForOthersAreTurnedAway",
	"TestTransportThatHangsHoldsUpNothing",

	// A host takes no Storage.
	"TestCompactedLogWithoutASnapshotIsRefused",
	"TestCopyReplacesNoMemberThatIsDown",
	"TestElectionTimerStartsWhenTheNodeListens",
	"TestF5LogTakesNoMoreMemoryThanItMay",
	"TestMembersMoveDuringTheUpgradeOfARenamedCluster",
	"TestNewMembersAreNoFounders",
	"TestStorageThatHangsHoldsUpNothing",
	"TestSuspectCopyIsNotAdmitted",

	// Every replica starts with Join. So no group is founded while a founder is missing, and an empty disk asks to be admitted.
	"TestAdditionIsRepeatedWhileAFounderIsNamed",
	"TestBothEndsWarnOnceAboutTimeoutsThatDoNotFit",
	"TestDemotionOfALateFounderHolds",
	"TestEnsureMemberKeepsAMemberWhoseNewDiskIsSilent",
	"TestGoldenFounderComesBackWithoutItsDisk",
	"TestLateFounderStaysAVoterAfterALostRemoval",
	"TestLeaderGetsTheRefusalThatStopsANode",
	"TestNodeOfAnotherClusterBecomesNoAwaitedLearner",
	"TestNodesFoundedWithOtherPeersRefuseEachOther",
	"TestOperatorOverrulesARepair",
	"TestP3NodeOfALowTermHelpsToElect",
	"TestRepairCarriesNoStateIntoAnotherCluster",
	"TestW1EmptyDiskUnderAnOldNameDoesNotCount",
	"TestW1LostFounderAndAReplacedOne",
	"TestW1ReplacementsAreNoFounders",
	"TestW1SwappedDiskIsKnownThroughTheLeader",
	"TestW3FoundersDisagree",

	// They know the files of a node's directory.
	"TestA6DataDirectoriesAndSocketsAreReleased",
	"TestDataDirectoryIsOneUnderAllItsNames",
	"TestDataDirectoryIsTheDefault",
	"TestEndOfTheContextWhileASnapshotIsRead",
	"TestGoldenRepairGoesOn",
	"TestMemberStoppedForDivergenceServesNothingAfterARepair",
	"TestNoNodeStartsOnAnUnfinishedRestore",
	"TestNodeDoesNotStartOnTheDirectoryOfAnother",
	"TestNodeDoesNotStartWithAHardStateThatItCannotRead",
	"TestNodeDoesNotStartWithSnapshotsAlone",
	"TestRequireExisting",
	"TestRequireExistingMakesNothing",
	"TestRestoreOutlastsSnapshotsThatCannotBeWritten",

	// They damage more of a log than entries, which stops a host and is not repaired.
	"TestCopyRepairsNoMemberOfTheOriginal",
	"TestCopyWithATicketReplacesNoMember",
	"TestCopyWithOnlyATicketDoesNotStart",
	"TestD30FlippedBytesLoseNothing",
	"TestDeletedLogIsRepaired",
	"TestFindingReachesTheNextDisk",
	"TestNewDiskIsDamagedToo",
	"TestNodeDoesNotStartOnADamagedDirectory",
	"TestRepairedLearnerIsWhatItWas",

	// A shared log keeps three and a half segments free for cleaning, and asks for the free space before each write.
	"TestAllocationsOfALoneCaller",
	"TestDurableFollowersKeepRoomForTheSnapshotOfARestore",
	"TestFailedSyncForRoomIsNotRepeatedAtOnce",
	"TestStateThatOutgrowsTheDiskWaitsForALargerOne",

	// A replica that starts with its host has no Peers, and so does not look for another cluster among them.
	"TestPeersOfAnotherClusterAreNoticed",
}
