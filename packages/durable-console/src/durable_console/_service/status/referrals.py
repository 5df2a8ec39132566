"""Refusals that refer the user elsewhere: to a command in the CLI, or to a link on a page."""

from durable_console._service.status.obstacles import Obstacle


class Referral(ValueError):
    """A refusal that says where to turn. Its message is `fact`, and then `advice` for the CLI.

    Attributes:
        fact: What was refused and why, as whole sentences.
        workflow: The run whose page says what to do, or "".
        obstacle: What has to be removed first, if anything.
    """

    def __init__(
        self, fact: str, advice: str = "", *, workflow: str = "", obstacle: Obstacle | None = None
    ) -> None:
        super().__init__(f"{fact} {advice}".rstrip())
        self.fact = fact
        self.workflow = workflow
        self.obstacle = obstacle
