"""The package's back end for Vulkan: its shaders, and its driver's threads in the sandbox."""

import pathlib
import subprocess
import sys
import time
from typing import Any

# The extensions of SPIR-V that an old glslc lacks.
SHADERS = (
    b"SPV_KHR_cooperative_matrix",
    b"SPV_NV_cooperative_matrix2",
    b"SPV_KHR_integer_dot_product",
    b"SPV_KHR_bfloat16",
)
# The driver compiles each shader at its first use, for the processor.
COMPILE_SECONDS = 600
# The thread runs only the C library's code, so it outlives the library that has started it.
EAGER = b"""
#define _GNU_SOURCE
#include <pthread.h>
#include <unistd.h>
__attribute__((constructor)) static void start(void) {
  pthread_t thread;
  pthread_create(&thread, 0, (void *(*)(void *))pause, 0);
  pthread_setname_np(thread, "eager");
}
"""
SOFTWARE_DRIVER = pathlib.Path("/usr/share/vulkan/icd.d/lvp_icd.x86_64.json")


def has_shaders(folder: pathlib.Path) -> None:
    """Checks the back end that is unpacked in a folder."""
    (library,) = folder.glob("lib/*ggml-vulkan.*")
    code = library.read_bytes()
    for name in SHADERS:
        assert name in code, f"{library.name} has no shader with {name.decode()}"
    print(f"ok  {library.name} has the shaders for tensor cores")


def is_confined(program: pathlib.Path, node: Any) -> None:
    """Has Mesa's software driver answer, beside a back end that starts a thread as CUDA's does."""
    if sys.platform != "linux" or not SOFTWARE_DRIVER.exists():
        print("no software driver for Vulkan: its threads are not checked")
        return
    eager = program.parent / "lib/libggml-hip.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", eager], input=EAGER, check=True)
    node.serve("--model=builtin", environment={"GGML_VK_VISIBLE_DEVICES": "0"})
    try:
        deadline = time.monotonic() + COMPILE_SECONDS
        while "on Vulkan0" not in (status := node.run("status")):
            assert time.monotonic() < deadline, status
            time.sleep(2)
        assert node.ask()[0] == "PONG"
        lists = pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/children")
        (engine,) = (number for path in lists for number in path.read_text().split())
        threads = [
            path.read_text() for path in pathlib.Path(f"/proc/{engine}/task").glob("*/status")
        ]
        for name in ("llvmpipe", "eager"):
            assert any(name in thread for thread in threads), f"there is no thread {name}"
        outside = [thread.split()[1] for thread in threads if "Seccomp:\t2" not in thread]
        assert not outside, f"threads outside the sandbox: {outside}"
        print(f"ok  an answer by Vulkan, with all {len(threads)} threads in the sandbox")
    finally:
        node.process.kill()
        eager.unlink()
