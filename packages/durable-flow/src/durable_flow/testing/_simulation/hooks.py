"""Replaces every store of the process with the trial's store."""

import asyncio
from collections.abc import Awaitable, Callable, Generator

import durable_core.simulation as core
from durable_core import Durable
from durable_core.backend.loop_guard import Home
from durable_core.frozen import contextmanager
from durable_flow.testing._simulation.clients import OpenedStore
from durable_flow.testing._simulation.injection import Injector
from durable_flow.testing._simulation.inside import current_attempt
from durable_flow.testing._simulation.steps import describe_step
from durable_flow.testing._simulation.trial import Refused, Trial
from durable_flow.testing._simulation.workers import Workers, current_link


class TrialHooks(core.Simulator):
    """What the engine, the worker and the clients call during one trial."""

    def __init__(self, trial: Trial, workers: Workers, scenario: asyncio.Task[object]) -> None:
        self._trial = trial
        self._workers = workers
        self._scenario = scenario
        self._injector = Injector(trial, workers)

    @contextmanager
    def installed(self) -> Generator[None]:
        """Installs the hooks for all threads: a thread that a view starts inherits no context."""
        if core.Simulator.current is not None:
            raise Refused("simulate() is running already in this process: await each call in turn")
        core.Simulator.current = self
        token = core.Simulator.inherited.set(self)
        try:
            yield
        finally:
            # A later trial may have taken over, if a test's timeout has abandoned this one.
            if core.Simulator.current is self:
                core.Simulator.current = None
            self._trial.is_over = True
            core.Simulator.inherited.reset(token)

    async def run_step(
        self, step: core.SimulatedStep, attempt: Callable[[], Awaitable[object]], /
    ) -> object:
        link, described = current_link.get(), describe_step(step)
        if link is None or described is None:
            return await attempt()
        return await self._injector.run(link, described, attempt)

    def on_listen(self, workflow: str, poll: Callable[[], None], /) -> None:
        self._injector.polls[workflow] = poll

    def before_commit(self, connection: object, result: object, /) -> None:
        if (attempt := current_attempt.get()) is not None:
            attempt.before_commit(connection, result)

    def open(self, queue: str, /) -> Durable:
        return OpenedStore(self._trial, self._workers, self._scenario, queue)

    def check_store(self, store: object, name: str, /) -> None:
        home = getattr(store, "_home", store)  # this also works through a wrapper of the store
        if isinstance(home, Home) and home in self._trial.homes:
            return
        current = core.Simulator.current
        # The caller is a task left from an earlier trial, so let the current trial decide.
        if current is not None and current is not self:
            current.check_store(store, name)
            return
        raise self._trial.fail(
            Refused(
                f"simulate() refuses a call to {name}, which is not the store of this run: give "
                "the application sim.store itself, or let it open its URL inside the scenario"
            )
        )
