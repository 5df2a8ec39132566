"""The refusals whose way on is a command in the CLI, and a link or a button on a page."""

from durable_console._service.status.obstacles import Obstacle


class Referral(ValueError):
    """Its message is `fact`, and then the `advice` for the CLI.

    Attributes:
        fact: What was refused and why, as whole sentences.
        workflow: The run whose page has the way on, or "".
        obstacle: What has to be removed first, if anything.
    """

    def __init__(
        self, fact: str, advice: str = "", *, workflow: str = "", obstacle: Obstacle | None = None
    ) -> None:
        super().__init__(f"{fact} {advice}".rstrip())
        self.fact = fact
        self.workflow = workflow
        self.obstacle = obstacle
