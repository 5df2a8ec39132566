from django.tasks import task

from ledger.models import Entry


@task
def write(text, suffix=""):
    Entry.objects.create(text=text + suffix)
    return (text, suffix)


@task(takes_context=True)
def fails_once(context):
    if context.attempt == 1:
        raise LookupError("not yet")
    return context.task_result.id


@task
async def double(number):
    return number * 2
