"""A guarded process that evaluates the lines of its test. Each fork makes its own connection to the test."""
import ctypes
import json
import os
import resource
import signal
import socket
import sys


def tell(line):
    with socket.socket(socket.AF_UNIX) as guard:
        guard.connect(os.environ["LATCHD_GUARD"])
        guard.sendall(line.encode())
        guard.shutdown(socket.SHUT_WR)
        return guard.recv(200).decode()


def fork(is_daemon, keeps_session):
    if child := os.fork():
        return is_daemon and os.waitpid(child, 0)
    if is_daemon:
        if not keeps_session:
            os.setsid()
        if os.fork():
            os._exit(0)
    return serve()


def adopt():
    return ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)


def lose_mark():
    resource.setrlimit(10, (-1, -1))


def next_signal():
    found = signal.sigwaitinfo(signal.valid_signals() - {signal.SIGCHLD})
    return found.si_signo, found.si_pid


def serve():
    try:
        test = socket.socket(socket.AF_UNIX)
        test.connect(sys.argv[1])
        for line in test.makefile():
            test.sendall(json.dumps(eval(line)).encode() + b"\n")
    finally:
        os._exit(0)


signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
serve()
