/// The rare states that a run may reach. The code notes each mark where it happens, and a report
/// shows how many seeds reach it. Add a mark for each new branch.
package enum Mark: Int, CaseIterable, Sendable {
    // Elections
    case adoptedHigherTerm, followedLeader, preVoteByTimeout, preVoteByEvidence, startedElection
    case startedTransferElection, becameLeader, becameLeaderAgain, ledAgainWithoutRestart,
        lostPreVote, lostElection
    case grantedVote, grantedPreVote, voteRefusedByTerm, voteRefusedAsGiven, voteRefusedByLog
    case voteRefusedForLeader, stepDownByTerm, stepDownByQuorum, stepDownFromCandidate
    case hastenedCampaign, clearedEvidence, splitVote, electionWhileSnapshotArrives
    // The log
    case truncated, appendRefusedByTerm, appendRefusedByGap
    case appendRefusedByConflict, probing, committedMany, committedOldTerm, refusedOverloaded
    case refusedWhileTransferring, refusedAsFollower, droppedStaleReply, deniedMatch
    case ignoredStaleTerm, ignoredMessageFromTheFuture
    // Members
    case changedMembers, refusedChange, missedLeader
    case joined, joinedAgain, observerJoined, refusedNumber, repeatedJoin, promoted, removedVoter
    case removedServer, expelled, removalAsked, removalRefused, removalForced, resized
    case upgraded, downgraded, refusedNewerData, lockedOut, finishedUpgrade, upgradeRefused
    case newCommand, refusedNewCommand
    case lostDisk, lostDiskOfLeader, sevenVoters, oneVoter, moved, movedAll, otherDiskRefused
    // Reads
    case heldRead, beganReadRound, grantedRead, refusedRead, readThroughFollower
    case askedOldLeader, askedOldLeaderAfterCommit
    case readInSession, readOfUnknownSession, readExpired, readOfList, readLocally
    // Snapshots
    case sendingSnapshot, sendingSnapshotChunk, installedSnapshot, installedWithSuffix
    case discardedOldSnapshot, discardedSnapshot, tookSnapshot, compactedLog
    case installedUnderSubscribers, installedUnderCalls, restartedFromSnapshot, appliedInSlices
    case snapshotLostInCrash, restoredAtNewNode
    // Transfers
    case startedTransfer, sentTimeoutNow, abortedTransfer, ignoredTransfer, retiredLeader
    case retiredFollower, transferCompleted
    // Disk
    case persisted, groupCommit, lostWrite, lostVote, lostAppend, survivedUnacknowledged
    case crashBeforeWrite, crashAfterWrite, slowDisk, failedDisk, restartedEmpty
    // Slowness
    case lateVote, preVoteDuringVote, gaveWay, repeatedReadRequest, waitedForSlowCommits
    case electedOnSlowDisks, electedOnSlowLinks, replacedWhileSlow, outlastedStall, powerCutInStall
    case electedAfterStall
    case promisedRenewal, promisedKeyRenewal, promisedToFollower, lostPromise, longGrace
    case gaveUpRenewal
    // Processes
    case crashed, crashedLeader, crashedAll, crashedAgainEarly, restarted, stopped
    case stoppedLeader, stoppedLong, resumedOldLeader, driftingClocks
    case manyFramesInOneTurn, restoredBackup, startedLate
    case stoppedUnderCalls, tookBackup, backupOfEmptyNode, recoveredDisk, beganNewLife
    case divergedTwin, haltedForDivergence
    // Network
    case lostFrame, duplicatedFrame, stragglingFrame, linkDown, linkUp
    case linkTimedOut, unreachablePeer, falseEvidence, bufferFull, stalledFrames, bridge
    case isolated, stranded, deaf, mute, split, flapped, ambushed, partitionedLeader
    case staleFrameAfterReconnect, isolatedLeader, halfIsolatedLeader, heldMessages
    case lateReply, lateReplyBeyondMatch, echoedFrame, damagedSnapshot
    // Calls
    case answeredCall, retriedCall, lostReply, answeredAtSecondNode, forwardedCalls
    case outcomeUnknown, failedWithoutLeader, failedLeftOut, failedOverloaded,
        failedStopping, failedGap
    case abandonedCall, renewedTogether, refusedProposalsFrame, refusedLate
    case staleAnswer, severalCalls, crowdedRenewals
    // Thresholds
    case callsOverSeveralTurns, waitedForWindow, refusedForQueue, fullRenewalEntry, refusedNames
    case refusedLargeRequest, refusedKeyWatch, refusedProgress, renewedLargeLease, delayedSnapshot
    case refusedForBytes
    case refusedReadOfLeader, fullDiskQueue, refusedForDisk, handedOverForDisk
    case manyLosses, manyAcquisitions, manyUsedRanges, manyDeletions, manyRulesAndGaps

    // Rights
    case denied, changedRules, triedForeignSession, dismissedObserver
    // Sessions and latches
    case openedSession, expiredSession, expiredMany
    case closedHolder, deletedPrimitive, unknownSession, deniedRenewal
    case abandonedSession, repeatedAnswer, earlyCommand, earlyAnswer, closedGap
    case voidedRequest, alreadyAcknowledged, participantLimit, earlyLimit, grantedToWaiter
    case joinedTwice, sharedName, unsequenced, graceEntry
    case left, handedOver, handedOverByOperator, published, evicted, tokenMoved, handOverRefused
    case grantLimit, ledgerFull, readOfLedger
    case forgotLatch, replacedLatch, forgottenLatchReturned, latchLimit
    case briefCommand
    // Leases
    case grantedLease, revokedLease, expiredLease, restoredLease, endedSeveralLatches
    case acquiredAtOnce, acquiredAfterWait, passedFromSessionToLease, passedFromLeaseToSession
    case failedTry, timedOut, repeatedAcquire, lateAcquire, releasedBeforeAcquire, acquisitionLimit
    case publishedUnderLease, handedOverUnderLease
    case lostByEviction, lostByHandOver, lostByDeletion, lostByWithdrawal
    case withdrawnWaiter, withdrawalEnded, withdrawalTakenBack
    case renewalReportedLoss, watchedLoss, watchedEnd
    case leaseAtLevelOne, leaseAfterUpgrade, snapshotAfterUpgrade, levelThreeAfterUpgrade
    case endedInPortions, passedEndedWaiter, deletedInPortions, refusedDuringDeletion
    case answeredAfterPortions
    // Slots and intervals
    case grantedFurtherSlot, filledSeveralSlots, changedSlotCount, slotsMismatch, joinedSemaphore
    case skippedAtOnce, skippedAtTurn, ranAfterInterval, ranAfterOutage
    // Modes
    case readTogether, wokeSeveralReaders, readerBehindWriter, readerAfterDepartedWriter
    case writerAfterEvictedReader
    case groupHeldAtOnce, groupHeldAfterWait, groupWasBusy, groupTimedOut, groupsMet, repeatedGroup
    case groupOfReaders, groupWithdrawn, groupEndedInPortions, groupFoundNoRoom
    case drainedInTime, drainedByForce, drainLapsed, replacedDrain, heirPassedQueue
    case passedLowerPriority, beganPreemption, preemptionCalledOff, sparedDeafHolder
    case preemptedByForce, preemptedReader, preemptedGroup, preemptedInSemaphore
    case groupNeverWorked, onlyAsked, movedDeadline, askedByBoth
    case pausedPriorities, passedFailingWaiter, pauseEnded
    case heardDrain, lostGroup
    // Jobs
    case jobSucceeded, jobFailed, jobCutShort, jobOfKeys, successFromHistory, jobOutlastedLatch
    case jobLimit, triedInPause, vacatedInPause, groupInPause, handOverInPause, replacedPause
    case pauseCalledOffDrain, pauseRanOut, grantedAfterPause, readersAfterPause, slotsAfterPause
    case preemptedAfterPause
    case jobBeforeUpgrade, readOfJobs, toldPause, toldGrantAfterPause
    case failedStart, readerBesideWriter, jobFromLevelFour, keptLongerPause, keptForcedHolder
    case extraRun
    // Keys
    case heldKeyLock, expiredKey, revokedKey, evictedKey, foreignKey, shortenedPromise
    case keyEvent, keyEventInSnapshot, keyStateForEvents, compactedWatch, dismissedWatch
    // Observers
    case observed, observedElsewhere, observedWhenApplied, observedAfterInstall, observedDeletion
    case observedAtStart, observedAfterJoin, shownWithAnswer, toldNext, toldPosition
    // Streams
    case openedStream, resumedStream, resumedElsewhere, replayedFrames, abandonedTaken
    case abandonedLagged, endedByRing, closedStream, closedWithSession, framesInOrder
    case gaveUpStream

    /// The name of the mark as separate words.
    package var name: String {
        var words = ""
        for character in "\(self)" {
            words += character.isUppercase ? " " + character.lowercased() : String(character)
        }
        return words
    }

    /// The marks of readers, groups, drains and priorities.
    package static let ofModes = Array(allCases[readTogether.rawValue...pauseEnded.rawValue])

    /// The marks of expectations and pauses that need no cluster.
    package static let ofJobs = Array(
        allCases[jobSucceeded.rawValue...preemptedAfterPause.rawValue])

    /// The marks of the rules that begin with level 5.
    package static let ofLevel5 = Array(allCases[failedStart.rawValue...extraRun.rawValue])

    package var position: Int { rawValue }
}
